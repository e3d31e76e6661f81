import { describe, expect, setDefaultTimeout, spyOn, test } from "bun:test";
import { AMPLE_BUDGETS } from "../../../../../src/domain/memory/memory-budgets.ts";
import type { NewRecord } from "../../../../../src/engine/records/record.ts";
import { utf8Decoder, utf8Encoder } from "../../../../../src/lib/bytes.ts";
import { unavailable } from "../../../../../src/lib/errors.ts";
import { KIB } from "../../../../../src/lib/units.ts";
import { ClusterStreams } from "../../../../../src/services/cluster/cluster-streams.ts";
import type { LeasedJob } from "../../../../../src/services/queues/definitions/queue-service.ts";
import { textHeader } from "../../../../../src/services/queues/definitions/record-headers.ts";
import { TURN_BYTES } from "../../../../../src/services/topics/read/sweep.ts";
import { settled } from "../../../../support/manual-clock.ts";
import { record } from "../../../../support/test-node.ts";
import { append } from "../../../ownership/node-group.ts";
import { NAME, WideTopic } from "../../../topics/read/wide-topic.ts";

setDefaultTimeout(120_000);

const PARTITIONS = 24;

async function createQueue(topic: WideTopic, { ordered = false } = {}): Promise<void> {
  await settled(topic.node(1).queues.create("jobs", { source: NAME, ordered }));
}

async function receive(topic: WideTopic): Promise<readonly LeasedJob[]> {
  const request = { max: 100, waitMs: 0, leaseMs: null };
  return (await settled(topic.node(1).queues.receive("jobs", request, new AbortController().signal))).messages;
}

/** Stops at the first empty receive, or once it has `count` jobs. */
async function finishJobs(topic: WideTopic, count = Number.POSITIVE_INFINITY): Promise<LeasedJob[]> {
  const finished: LeasedJob[] = [];
  while (finished.length < count) {
    const messages = await receive(topic);
    if (messages.length === 0) break;
    await settled(topic.node(1).queues.settle("jobs", { ack: messages.map(({ receipt }) => receipt) }));
    finished.push(...messages);
  }
  return finished;
}

async function fillWith(topic: WideTopic, count: number, jobOf: (partition: number, offset: number) => NewRecord): Promise<void> {
  for (const [partition, name] of topic.streams.entries()) {
    await append(topic.node(1), name, "", { records: Array.from({ length: count }, (_, offset) => jobOf(partition, offset)) });
  }
}

function keyedJob(key: number, body = ""): NewRecord {
  return { ...record(body), key: utf8Encoder.encode(`key-${key}`) };
}

function countPartitions(messages: readonly LeasedJob[]): number {
  return new Set(messages.map(({ segmentId }) => segmentId)).size;
}

describe("a queue that is behind in many partitions", () => {
  test.each([
    { partitions: 128, count: 100, bodyBytes: 4 * KIB },
    { partitions: 64, count: 3, bodyBytes: 200 * KIB },
  ])("fetches little more than its jobs: %j", async ({ partitions, count, bodyBytes }) => {
    using topic = await WideTopic.of(partitions);
    await topic.fill(count, bodyBytes);
    await topic.clock.advance(100);
    await createQueue(topic);
    expect((await finishJobs(topic)).length).toBe(partitions * count);
    expect(topic.fetchedBytes / (partitions * count * bodyBytes)).toBeWithin(0.5, 1.5);
  });

  test("reaches every partition in one sweep, although senders outpace it", async () => {
    using topic = await WideTopic.of(PARTITIONS);
    await topic.fill(12, 32 * KIB);
    await createQueue(topic);
    const finished: LeasedJob[] = [];
    while (finished.length * 32 * KIB < PARTITIONS * TURN_BYTES) {
      finished.push(...(await finishJobs(topic, 1)));
      await topic.fill(2, 32 * KIB);
    }
    expect(countPartitions(finished)).toBe(PARTITIONS);
  });

  test("drops duplicates from other partitions, although the backlog has more ids than it can remember", async () => {
    using topic = await WideTopic.of(PARTITIONS, { budgets: { ...AMPLE_BUDGETS, queueIds: 2000 } });
    const pairs = PARTITIONS / 2;
    await fillWith(topic, 300, (partition, offset) => ({
      ...record(""),
      headers: [textHeader("pico-message-id", `${partition % pairs}-${offset}`)],
    }));
    await createQueue(topic);
    expect((await finishJobs(topic)).length).toBe(pairs * 300);
  });

  test("drops duplicates of SQS messages from other partitions, although their ids are used again after the window", async () => {
    using topic = await WideTopic.of(PARTITIONS);
    const pairs = PARTITIONS / 2;
    for (let use = 0; use < 3; use++) {
      await fillWith(topic, 100, (partition, offset) => ({
        ...record(""),
        headers: [textHeader("pico-message-id", `${partition % pairs}-${offset}`), textHeader("sqs:id", "m")],
      }));
      await topic.clock.advance(2000);
    }
    await settled(topic.node(1).queues.create("jobs", { source: NAME, deduplicationMs: 1000 }));
    expect((await finishJobs(topic)).length).toBe(3 * pairs * 100);
  });

  test("reaches the key of every partition before blocked jobs fill its memory", async () => {
    using topic = await WideTopic.of(PARTITIONS, { budgets: { ...AMPLE_BUDGETS, queueEntries: 4000 } });
    await fillWith(topic, 500, (partition) => keyedJob(partition));
    await createQueue(topic, { ordered: true });
    const leased: LeasedJob[] = [];
    for (let count = 0; count < PARTITIONS; count++) leased.push(...(await receive(topic)));
    expect(countPartitions(leased)).toBe(PARTITIONS);
  });

  test.each([
    { ms: 1100, bytes: null },
    { ms: null, bytes: 22 * KIB },
  ])("stays ahead of retention that trims at half its speed: %j", async (retention) => {
    using topic = await WideTopic.of(PARTITIONS, { retention });
    await topic.fill(200, 100);
    await topic.clock.advance(1000);
    await createQueue(topic);
    let finishedCount = 0;
    for (const trimPoint of [25, 50, 75, 100]) {
      finishedCount += (await finishJobs(topic, 50 * PARTITIONS)).length;
      await topic.trim(trimPoint);
    }
    finishedCount += (await finishJobs(topic)).length;
    expect(finishedCount).toBe(200 * PARTITIONS);
  });

  test("keeps each key in order across splits", async () => {
    using topic = await WideTopic.of(PARTITIONS, { isElastic: true });
    await createQueue(topic, { ordered: true });
    for (let step = 0; step < 4; step++) {
      const jobs = Array.from({ length: 600 }, (_, key) => keyedJob(key, String(step)));
      await settled(topic.node(1).queues.send("jobs", jobs));
      await settled(topic.node(1).topics.reshape(NAME, [7 * step]));
    }
    const steps = new Map<string, string>();
    for (const { record } of await finishJobs(topic)) {
      const key = utf8Decoder.decode(record.key ?? undefined);
      steps.set(key, (steps.get(key) ?? "") + utf8Decoder.decode(record.body ?? undefined));
    }
    expect([...steps.values()]).toEqual(Array(600).fill("0123"));
  });

  test("stops reporting an outage before every partition has had its turn", async () => {
    using topic = await WideTopic.of(PARTITIONS);
    await topic.fill(1000, 1, topic.streams.slice(1));
    await createQueue(topic);
    const findStall = async () => (await settled(topic.node(1).queues.describe("jobs"))).stalled;
    {
      using outage = spyOn(ClusterStreams.prototype, "read");
      outage.mockImplementation(async (parts) => parts.map(() => unavailable("the owner is unreachable")));
      expect(await findStall()).toContain("the source cannot be read");
    }
    expect(await findStall()).toBeNull();
  });

  test("passes a partition that cannot be read, and returns to it", async () => {
    using topic = await WideTopic.of(2 * PARTITIONS, { nodeCount: 2 });
    await topic.fill(100, 10);
    await createQueue(topic);
    const brokenId = topic.node(1).metadata.view.topics.byName(NAME)?.active[5];
    const { read } = ClusterStreams.prototype;
    using outage = spyOn(ClusterStreams.prototype, "read");
    outage.mockImplementation(async function (this: ClusterStreams, parts, ...limits) {
      const pages = await read.call(this, parts, ...limits);
      return pages.map((page, at) => (parts[at]?.streamId === brokenId ? unavailable("the partition is unreachable") : page));
    });
    expect((await finishJobs(topic)).length).toBe((2 * PARTITIONS - 1) * 100);
    expect((await settled(topic.node(1).queues.describe("jobs"))).stalled).toContain("the source cannot be read");
    outage.mockImplementation(read);
    expect((await finishJobs(topic)).length).toBe(100);
  });
});

test.each([
  { name: "has 16 partitions", partitions: 16, count: 150 },
  { name: "keeps up", partitions: PARTITIONS, count: 10 },
])("a queue that $name reads all partitions together, and asks for no tails", async ({ partitions, count }) => {
  using topic = await WideTopic.of(partitions);
  await createQueue(topic);
  await receive(topic);
  await topic.fill(count, 10);
  using send = spyOn(topic.node(1).topics.dispatcher, "send");
  expect((await finishJobs(topic)).length).toBe(partitions * count);
  const requests = send.mock.calls.map(([operation, { parts }]) => `${operation} ${parts.length}`);
  expect(new Set(requests)).toEqual(new Set([`read ${partitions}`]));
});
