/** Producers without sequence numbers, on a node that cannot take their batches for a while. */
import { afterAll, beforeAll, expect, setDefaultTimeout, spyOn, test } from "bun:test";
import { Backpressure } from "../../../../src/api/kafka/data/backpressure.ts";
import { Partitions } from "../../../../src/api/kafka/partitions.ts";
import { Backlog } from "../../../../src/engine/log-cache/backlog.ts";
import { WalWriter } from "../../../../src/engine/wal/writer.ts";
import { eventually } from "../../../support/eventually.ts";
import { buildBatch, textRecord } from "../support/batches.ts";
import { type KafkaNode, startKafkaCluster, startKafkaNode } from "../support/nodes.ts";
import type { RawKafkaClient } from "../support/raw-client.ts";
import { createStream, fetchFrom, listOffset, produceAll, produceBody } from "./requests.ts";

setDefaultTimeout(180_000);

const NOT_LEADER = "NOT_LEADER_OR_FOLLOWER";

let node: KafkaNode;

beforeAll(async () => {
  node = await startKafkaNode();
});
afterAll(() => node[Symbol.asyncDispose]());

function bodyOf(topic: string, value: string, timeoutMs = 600_000) {
  return { ...produceBody(topic, buildBatch([textRecord(value)], { timestampsMs: [1] })), timeoutMs };
}

async function send(client: RawKafkaClient, topic: string, values: string, timeoutMs?: number) {
  return (await Promise.all([...values].map((value) => produceAll(client, bodyOf(topic, value, timeoutMs))))).flat();
}

/** Makes the getter return true while `run` is in progress. */
async function whileTrue<Result>(prototype: object, getter: string, run: () => Promise<Result>): Promise<Result> {
  const original = { ...Object.getOwnPropertyDescriptor(prototype, getter) };
  Object.defineProperty(prototype, getter, { get: () => true });
  return run().finally(() => Object.defineProperty(prototype, getter, original));
}

const whileFull = <Result>(run: () => Promise<Result>) => whileTrue(Backlog.prototype, "isFull", run);

async function untilHeld(): Promise<void> {
  using waits = spyOn(Backpressure.prototype, "waitForCapacity");
  do await Bun.sleep(30);
  while (waits.mock.calls.length === 0);
}

test.each([
  ["backlog", "isFull", Backlog.prototype],
  ["WAL", "isStalled", WalWriter.prototype],
])("pipelined requests wait for the %s, and are then stored in order", async (topic, getter, prototype) => {
  await createStream(node, topic);
  const offsets = send(await node.connect(), topic, "abc");
  await whileTrue(prototype, getter, untilHeld);
  expect(await offsets).toEqual([0, 1, 2]);
});

test("requests with acks=0 wait beyond their timeout, and after their producer has gone", async () => {
  await createStream(node, "quiet");
  const client = await node.connect();
  await whileFull(async () => {
    for (const value of "abc") client.send("Produce", 12, { ...bodyOf("quiet", value, 0), acks: 0 });
    await untilHeld();
    client[Symbol.dispose]();
    await Bun.sleep(50);
  });
  const reader = await node.connect();
  await eventually(async () => (await listOffset(reader, "quiet", -1))[0] === 3);
  expect((await fetchFrom(reader, { topic: "quiet", offset: 0 })).values).toEqual([..."abc"]);
});

test("a node that may have been replaced holds no request", async () => {
  await createStream(node, "replaced");
  const client = await node.connect();
  using _ = spyOn(Partitions.prototype, "confirmOwnership").mockImplementation(() => Promise.reject(new Error("no lease")));
  expect(await whileFull(() => send(client, "replaced", "a"))).toEqual([NOT_LEADER]);
});

test("after a request has timed out, its retry and other partitions are accepted, and a later batch closes the connection", async () => {
  for (const topic of ["late", "other"]) await createStream(node, topic);
  const client = await node.connect();
  expect(await whileFull(() => send(client, "late", "a", 20))).toEqual([NOT_LEADER]);
  expect([await send(client, "other", "x"), await send(client, "late", "ab")].flat()).toEqual([0, 0, 1]);
  expect(await whileFull(() => send(client, "late", "c", 20))).toEqual([NOT_LEADER]);
  await expect(send(client, "late", "d")).rejects.toThrow("closed");
  expect(await send(await node.connect(), "late", "cd")).toEqual([2, 3]);
});

test("a batch that follows a rejected one does not wait for a change of leader", async () => {
  await createStream(node, "leaving");
  using isLeader = spyOn(Partitions.prototype, "isLeader");
  isLeader.mockResolvedValueOnce(false).mockReturnValue(new Promise(() => {}));
  expect(await send(await node.connect(), "leaving", "abc")).toEqual([NOT_LEADER, NOT_LEADER, NOT_LEADER]);
});

test("a batch does not overtake those that arrived before their node became the leader", async () => {
  await using cluster = await startKafkaCluster({ slots: 1 });
  await createStream(cluster.first, "s");
  const client = await cluster.second.connect();
  await send(await cluster.first.connect(), "s", "a");
  expect(await send(client, "s", "bc")).toEqual([NOT_LEADER, NOT_LEADER]);
  const body = JSON.stringify({ stream: "/s", toNode: 2 });
  await fetch(`${cluster.first.http.admin}/admin/transfer`, { method: "POST", headers: { "Content-Type": "application/json" }, body });
  await eventually(async () => (await listOffset(client, "s", -1)) !== NOT_LEADER);
  await expect(send(client, "s", "c")).rejects.toThrow("closed");
  expect(await send(await cluster.second.connect(), "s", "bc")).toEqual([1, 2]);
});
