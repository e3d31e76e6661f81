/** A topic's producer against a real node, in which only one segment remembers a higher epoch of its id. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { globalSeams } from "../../../src/client/core/environment.ts";
import { type Fetch, PicoClient, type PicoTopic, type PicoTopicProducer, type TopicAck } from "../../../src/client/index.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { expectError } from "../client-suite.ts";

const KEYS = Array.from({ length: 20 }, (_, index) => `k${index}`);
const HIGHER_EPOCH = 2 ** 52;

let node: MemoryNode;
let topicCount = 0;

beforeAll(async () => {
  node = await MemoryNode.start();
});
afterAll(() => node[Symbol.asyncDispose]());

/** `afterFence` runs before the client sees a rejection. */
async function createTopic(kind: string, afterFence?: (topic: PicoTopic) => unknown): Promise<PicoTopic> {
  const fetch: Fetch = async (url, init) => {
    const response = await globalSeams.fetch(url, init);
    if (response.status === 403) await afterFence?.(topic);
    return response;
  };
  const topic = new PicoClient({ url: node.pico, seams: { ...globalSeams, fetch } }).topic(`/topic-${topicCount++}`);
  await topic.create(kind === "elastic" ? { segments: { min: 1, max: 8 } } : { partitions: 4 });
  if (kind === "elastic") await topic.split(0);
  return topic;
}

/** Returns the segment that now remembers the higher epoch. */
async function fenceOneSegment(topic: PicoTopic): Promise<number> {
  await using rival = topic.producer({ id: "p", epoch: HIGHER_EPOCH });
  return (await rival.append({ key: "k0", body: "rival" })).segment;
}

function appendRound(producer: PicoTopicProducer, round: number): Promise<TopicAck>[] {
  return KEYS.map((key) => producer.append({ key, body: `${key} ${round}` }));
}

/** Returns the bodies of the rounds by `segment/seq`, in the order of reading. */
async function readRounds(topic: PicoTopic): Promise<Map<string, string>> {
  const records = await Array.fromAsync(topic.records({ live: "off" }));
  return new Map(records.filter((record) => record.text() !== "rival").map((record) => [`${record.segment}/${record.seq}`, record.text()]));
}

async function expectTwoRounds(topic: PicoTopic, acks: readonly TopicAck[]): Promise<void> {
  const stored = await readRounds(topic);
  for (const key of KEYS) expect([...stored.values()].filter((body) => body.startsWith(`${key} `))).toEqual([`${key} 0`, `${key} 1`]);
  const sent = [0, 1].flatMap((round) => KEYS.map((key) => `${key} ${round}`));
  expect(acks.map(({ segment, seq }) => stored.get(`${segment}/${seq}`))).toEqual(sent);
}

describe.each(["partitioned", "elastic"])("a partly fenced batch (%s)", (kind) => {
  test("is completed in a higher epoch by a new producer, ahead of later records", async () => {
    const later: Promise<TopicAck>[] = [];
    const topic = await createTopic(kind, () => later.push(...appendRound(producer, 1)));
    await fenceOneSegment(topic);
    const producer: PicoTopicProducer = topic.producer({ id: "p" });
    const acks = await Promise.all(appendRound(producer, 0));
    await producer.close();
    await expectTwoRounds(topic, [...acks, ...(await Promise.all(later))]);
  });

  test("fails a running producer, which acknowledges exactly the stored records", async () => {
    const topic = await createTopic(kind);
    const producer = topic.producer({ id: "p" });
    const acks = await Promise.all(appendRound(producer, 0));
    const fencedSegment = await fenceOneSegment(topic);
    const outcomes = await Promise.allSettled(appendRound(producer, 1));
    expect(outcomes.map(({ status }) => status === "rejected")).toEqual(acks.map(({ segment }) => segment === fencedSegment));
    expect((await readRounds(topic)).size).toBe(KEYS.length + outcomes.filter(({ status }) => status === "fulfilled").length);
    expect((await expectError(producer.flush(), "fenced")).isOutcomeUnknown).toBe(false);
    expect(producer.durableCount).toBe(KEYS.length);
  });

  test("is not sent in a higher epoch after a lost response", async () => {
    let fenceCount = 0;
    const topic = await createTopic(kind, () => {
      if (fenceCount++ === 0) throw new Error("connection reset");
    });
    await fenceOneSegment(topic);
    const producer = topic.producer({ id: "p", isShared: true, retry: { pauseMsMin: 1 } });
    await Promise.allSettled(appendRound(producer, 0));
    expect((await expectError(producer.flush(), "fenced")).isOutcomeUnknown).toBe(true);
    expect(producer.epoch).toBeLessThan(HIGHER_EPOCH);
  });
});

test.each([
  ["stay", () => undefined],
  ["merge before the rest is sent", (topic: PicoTopic) => topic.merge(4, 5)],
])("a shared id survives a fence in one child of a split that it has not seen, if the children %s", async (_, afterFence) => {
  const topic = await createTopic("elastic", afterFence);
  await topic.merge(1, 2);
  await using producer = topic.producer({ id: "p", isShared: true });
  const acks = await Promise.all(appendRound(producer, 0));
  await topic.split(3);
  await fenceOneSegment(topic);
  await expectTwoRounds(topic, [...acks, ...(await Promise.all(appendRound(producer, 1)))]);
});

test("a stored batch that is resent in transit, and then partly fenced, is not stored twice", async () => {
  const topic = await createTopic("partitioned");
  let isResent = false;
  const fetch: Fetch = async (url, init) => {
    if (init.method === "POST" && !isResent) {
      isResent = true;
      await (await globalSeams.fetch(url, init)).arrayBuffer();
      await fenceOneSegment(topic);
    }
    return globalSeams.fetch(url, init);
  };
  const client = new PicoClient({ url: node.pico, seams: { ...globalSeams, fetch } });
  const producer = client.topic(topic.name).producer({ id: "p", isShared: true });
  await Promise.allSettled(appendRound(producer, 0));
  expect((await readRounds(topic)).size).toBe(KEYS.length);
  expect((await expectError(producer.flush(), "fenced")).isOutcomeUnknown).toBe(true);
});

test.each(["stream", "topic"] as const)("a %s's shared producer goes on if a rival fences it while a node is stopping", async (kind) => {
  const direct = new PicoClient({ url: node.pico })[kind](`/stopping-${kind}`);
  await direct.create(kind === "topic" ? { partitions: 2 } : {});
  let isStopping = true;
  const fetch: Fetch = async (url, init) => {
    if (init.method !== "POST" || !isStopping) return globalSeams.fetch(url, init);
    isStopping = false;
    await using rival = direct.producer({ id: "p", epoch: HIGHER_EPOCH });
    await rival.append({ key: "k0", body: "rival" });
    return Response.json({ error: "unavailable", message: "the node is stopping" }, { status: 503, headers: { "retry-after": "1" } });
  };
  await using producer = new PicoClient({ url: node.pico, seams: { fetch } })[kind](direct.name).producer({ id: "p", isShared: true });
  await producer.append({ key: "k0", body: "own" });
  expect((await direct.read()).records.map((record) => record.text())).toEqual(["rival", "own"]);
});
