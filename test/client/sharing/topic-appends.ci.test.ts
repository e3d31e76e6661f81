/** Concurrent appends to a topic share requests, and each call behaves as if it had its own. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import type { PicoTopic, TopicRecord } from "../../../src/client/index.ts";
import { hashKey, partitionOf } from "../../../src/domain/key-hash.ts";
import { LASTING } from "../../../src/wire/many-streams.ts";
import { AUTH, issue, READ_WRITE, ROOT, settingsIn, statusOf } from "../../services/auth/secure-cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";
import { failureOf, SharingClient } from "./sharing-client.ts";

let node: MemoryNode;

beforeAll(async () => {
  node = await MemoryNode.start({ auth: AUTH });
});
afterAll(() => node[Symbol.asyncDispose]());

const KEYS = Array.from({ length: 12 }, (_, index) => `key-${index}`);
const SHAPES = [
  ["partitioned topic", { partitions: 4 }],
  ["elastic topic", { segments: { min: 4, max: 8 } }],
  ["plain stream", { partitions: 1 }],
] as const;

/** Each of the keys has the record `first`, so its segment is open. */
async function newTopic(sharing: SharingClient, options: object = { partitions: 4 }): Promise<PicoTopic> {
  const topic = sharing.client.topic(`/topics/ü ${crypto.randomUUID()}`);
  await topic.create(options);
  for (const key of KEYS) await topic.append({ key, body: "first" });
  sharing.takeSeen();
  return topic;
}

const appendToEach = (topic: PicoTopic, body: string, keys = KEYS) => Promise.all(keys.map((key) => topic.append({ key, body })));
const keyOf = (record?: TopicRecord) => new TextDecoder().decode(record?.key ?? undefined);
const recordsOf = (topic: PicoTopic) => Array.fromAsync(topic.records({ live: "off" }));

async function textsByKey(topic: PicoTopic): Promise<string[][]> {
  const records = await recordsOf(topic);
  return KEYS.map((key) => records.filter((record) => keyOf(record) === key).map((record) => record.text()));
}

test.each(SHAPES)("%s: appends share one request, get their own positions, and keep the order of each key", async (_name, shape) => {
  const sharing = await SharingClient.probed(node.pico);
  const topic = await newTopic(sharing, shape);
  // A stream's entries of this size are packed, which would hide their keys.
  const sent = ["a", "b".repeat(2000), "c"].flatMap((body) => KEYS.map((key) => ({ key, body })));
  const results = await Promise.all(sent.map((record) => topic.append(record)));
  expect(sharing.takeKinds()).toEqual([`shared ${sent.length}`]);
  const stored = await recordsOf(topic);
  const found = results.map(({ parts: [part] }) => stored.find(({ segment, seq }) => segment === part.segment && seq === part.start));
  expect(found.map((record) => ({ key: keyOf(record), body: record?.text() }))).toEqual(sent);
  expect(await textsByKey(topic)).toEqual(KEYS.map(() => ["first", "a", "b".repeat(2000), "c"]));
});

describe.each(SHAPES)("%s: a call gives the same with and without sharing", (_name, shape) => {
  type Call = (topic: PicoTopic) => Promise<unknown>;
  const nothing: Call = async () => {};
  const keyed: Call = (topic) => topic.append({ key: "key-1", body: "a" });
  const cases: [string, Call, Call][] = [
    ["one record", nothing, keyed],
    ["records of several segments", nothing, (topic) => topic.append(KEYS.map((key) => ({ key, body: "a" })))],
    ["JSON values", nothing, (topic) => topic.appendJson([1, 2], { key: "key-2" })],
    ["a producer", nothing, (topic) => topic.append({ key: "key-1", body: "a" }, { producer: { id: "p", epoch: 1, seq: 0 } })],
    ["a number of partitions", nothing, (topic) => topic.append({ key: "key-1", body: "a" }, { partitions: 2 })],
    ["an event time in the future", nothing, (topic) => topic.append({ key: "key-1", eventTimeMs: new Date("2200-01-01") })],
    ["a closed topic", (topic) => topic.close(), keyed],
    ["a missing topic", (topic) => topic.delete(), keyed],
    ["a signal that has aborted", nothing, (topic) => topic.append("a", { signal: AbortSignal.abort(new Error("no")) })],
  ];

  test.each(cases)("%s", async (_case, prepare, call) => {
    const observe = async (shareAppends: boolean) => {
      const sharing = await SharingClient.probed(node.pico, { shareAppends });
      const topic = await newTopic(sharing, shape);
      const company = await newTopic(sharing, shape);
      await prepare(topic);
      const [outcome] = await Promise.all([call(topic).catch((error) => error), appendToEach(company, "company")]);
      expect(sharing.takeKinds().some((kind) => kind.startsWith("shared"))).toBe(shareAppends);
      const stored = await textsByKey(topic).catch(({ code }) => code);
      const text = JSON.stringify({ ...outcome, message: undefined, detail: undefined, stored }, (name, value) =>
        name === "timestampMs" ? typeof value : value,
      );
      return JSON.parse(text.replaceAll(/[0-9a-f-]{36}/g, "id"));
    };
    expect(await observe(true)).toEqual(await observe(false));
  });
});

test("keyless appends share a request, and are spread over the partitions", async () => {
  const sharing = await SharingClient.probed(node.pico);
  const topic = await newTopic(sharing, { partitions: 2 });
  const results = await Promise.all(Array.from({ length: 100 }, () => topic.append("keyless")));
  expect(sharing.takeKinds()).toEqual(["shared 100"]);
  expect(new Set(results.map(({ parts }) => parts[0].segment))).toEqual(new Set([0, 1]));
});

test("a record that the topic rejects fails only its own append", async () => {
  const sharing = await SharingClient.probed(node.pico);
  const topic = await newTopic(sharing, { partitions: 4, compact: true });
  const [error] = await Promise.all([failureOf(topic.append("keyless")), appendToEach(topic, "a")]);
  expect(sharing.takeKinds()).toEqual([`shared ${KEYS.length + 1}`, "ordinary"]);
  expect(error).toMatchObject({ code: "bad_request", isOutcomeUnknown: false });
});

test("appends are stored once and in order across a split and a merge", async () => {
  const sharing = await SharingClient.probed(node.pico);
  const topic = await newTopic(sharing, { segments: { min: 1, max: 4 } });
  const plain = new SharingClient(node.pico).client.topic(topic.name);
  let isReshaped = false;
  const reshaped = (async () => {
    await plain.split(0);
    await plain.merge(1, 2);
  })().finally(() => {
    isReshaped = true;
  });
  const texts = ["first"];
  for (let left = 3; left > 0; left -= isReshaped ? 1 : 0) {
    texts.push(String(texts.length));
    await appendToEach(topic, String(texts.length - 1));
  }
  await reshaped;
  expect(sharing.takeKinds().at(-1)).toBe(`shared ${KEYS.length}`);
  expect(await textsByKey(topic)).toEqual(KEYS.map(() => texts));
});

test("an abort ends only its own call", async () => {
  const sharing = await SharingClient.probed(node.pico);
  const topic = await newTopic(sharing);
  const controller = new AbortController();
  sharing.intercept = (send) => {
    controller.abort(new Error("no"));
    return send();
  };
  const aborted = failureOf(topic.append("aborted", { signal: controller.signal }));
  await appendToEach(topic, "a");
  expect(sharing.takeKinds()).toEqual([`shared ${KEYS.length + 1}`]);
  expect(await aborted).toMatchObject({ message: "no", isOutcomeUnknown: true });
});

test("after a lost response, each append has an unknown outcome, and none is sent again", async () => {
  const sharing = await SharingClient.probed(node.pico);
  const topic = await newTopic(sharing);
  sharing.intercept = (send) => send().then(() => Promise.reject(new Error("reset")));
  const errors = await Promise.all(KEYS.map((key) => failureOf(topic.append({ key, body: "a" }))));
  expect(errors).toMatchObject(KEYS.map(() => ({ code: "unknown_outcome", isOutcomeUnknown: true })));
  expect(await textsByKey(topic)).toEqual(KEYS.map(() => ["first", "a"]));
});

test("a rejection by only some segments has an unknown outcome", async () => {
  const sharing = await SharingClient.probed(node.pico);
  const topic = await newTopic(sharing);
  const failed = { status: 409, error: "closed", message: "other records of the request may be stored", partial: true };
  sharing.intercept = () => Response.json([failed, { declined: true }]);
  const [error] = await Promise.all([failureOf(topic.append("a")), topic.append("b")]);
  expect(error).toMatchObject({ code: "closed", isOutcomeUnknown: true, facts: { isPartial: true } });
});

test("if a node declines topics, as one of 0.11.0 does, appends keep to ordinary requests", async () => {
  const sharing = await SharingClient.probed(node.pico);
  const topic = await newTopic(sharing);
  sharing.intercept = () => Response.json(KEYS.map(() => LASTING));
  await appendToEach(topic, "a");
  expect(sharing.takeKinds()).toEqual([`shared ${KEYS.length}`, ...KEYS.map(() => "ordinary")]);
  await appendToEach(topic, "b");
  expect(sharing.takeKinds()).toEqual(KEYS.map(() => "ordinary"));
  expect(await textsByKey(topic)).toEqual(KEYS.map(() => ["first", "a", "b"]));
});

test("each append counts against its token's limit of requests", async () => {
  const topic = await newTopic(await SharingClient.probed(node.pico));
  const token = await issue(node, { ...READ_WRITE, streams: [{ prefix: "/" }], limits: { requestsPerSec: 20 } });
  const sharing = await SharingClient.probed(node.pico, { token, retry: { limitWaitMsMax: 0 } });
  const limited = sharing.client.topic(topic.name);
  const results = await Promise.allSettled(Array.from({ length: 200 }, () => limited.append({ key: KEYS[0], body: "a" })));
  const storedCount = results.filter(({ status }) => status === "fulfilled").length;
  expect(sharing.takeKinds()[0]).toBe("shared 200");
  expect(storedCount).toBeLessThan(200);
  expect((await textsByKey(topic))[0]).toHaveLength(1 + storedCount);
});

describe("in a cluster", () => {
  const partitionOfKey = (key: string) => partitionOf(hashKey(Buffer.from(key)), 2);
  const nearKeys = KEYS.filter((key) => partitionOfKey(key) === 0);
  const farKeys = KEYS.filter((key) => partitionOfKey(key) === 1);

  /** Partition 0 is on the client's node, and partition 1 on the other. */
  async function spreadTopic(sharing: SharingClient, { admin }: MemoryNode, nodeIds: number[]): Promise<PicoTopic> {
    const topic = await newTopic(sharing, { partitions: 2 });
    await eventually("the partitions have moved", async () => {
      const owners = (await topic.describe()).segments.map(({ owner }) => owner);
      for (const [segment, toNode] of nodeIds.entries()) {
        const body = { stream: topic.name, segment, toNode };
        if (owners[segment] !== toNode) await statusOf(ROOT, `${admin}/admin/transfer`, { method: "POST", body });
      }
      return Bun.deepEquals(owners, nodeIds);
    });
    return topic;
  }

  test("with redirects, each owner gets a request of its own, so a slow one delays no other", async () => {
    await using folder = await makeTemporaryFolder();
    await using redirecting = await MemoryNode.start(settingsIn(folder.path, 1));
    await using forwarding = await MemoryNode.start({ ...settingsIn(folder.path, 2), routing: "proxy" });
    const sharing = await SharingClient.probed(redirecting.pico);
    const topic = await spreadTopic(sharing, redirecting, [1, 2]);
    await eventually(async () => {
      await appendToEach(topic, "a");
      await sharing.probesEnded();
      const seen = sharing.takeSeen().map(({ origin, kind }) => `${origin} ${kind}`);
      return Bun.deepEquals(
        new Set(seen),
        new Set([`${redirecting.pico} shared ${nearKeys.length}`, `${forwarding.pico} shared ${farKeys.length}`]),
      );
    });
    const released = Promise.withResolvers<void>();
    sharing.intercept = (send, { origin }) => (origin === forwarding.pico ? released.promise.then(send) : send());
    const far = appendToEach(topic, "b", farKeys);
    await appendToEach(topic, "b", nearKeys);
    released.resolve();
    await far;
    for (const texts of await textsByKey(topic)) expect(texts.filter((text) => text === "b")).toHaveLength(1);
  });

  test("a node that forwards never passes on an entry, which would make the others wait for that owner", async () => {
    await using folder = await makeTemporaryFolder();
    await using redirecting = await MemoryNode.start(settingsIn(folder.path, 1));
    await using forwarding = await MemoryNode.start({ ...settingsIn(folder.path, 2), routing: "proxy" });
    const sharing = await SharingClient.probed(forwarding.pico);
    const topic = await spreadTopic(sharing, redirecting, [2, 1]);
    await eventually(async () => {
      await appendToEach(topic, "a");
      return Bun.deepEquals(
        sharing.takeKinds(),
        KEYS.map(() => "ordinary"),
      );
    });
  });
});
