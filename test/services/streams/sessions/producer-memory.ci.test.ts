import { describe, expect, test } from "bun:test";
import { HASH_SPACE, hashKey } from "../../../../src/domain/key-hash.ts";
import { PRODUCER_RETRY_MS } from "../../../../src/domain/limits.ts";
import { AMPLE_BUDGETS } from "../../../../src/domain/memory/memory-budgets.ts";
import { TailFold } from "../../../../src/engine/records/tail-fold.ts";
import { emptyTailState } from "../../../../src/engine/records/tail-state-format.ts";
import { KIB } from "../../../../src/lib/units.ts";
import { ProducerMemory } from "../../../../src/services/streams/sessions/producer-memory.ts";
import { PARENT_HEADER } from "../../../../src/wire/jobs.ts";
import { ManualClock, quiet, settled } from "../../../support/manual-clock.ts";
import { ManualMemory } from "../../../support/manual-memory.ts";
import { noted } from "../../../support/noted-log.ts";
import { TestNode } from "../../../support/test-node.ts";

const PRODUCER_COUNT = 100;
const SWEEP_MS = 10_000;
const HOUR_MS = 3_600_000;

const plain = (id, seq = 0) => ({ producer: { producerId: `${id}`, producerEpoch: 0n, seq: BigInt(seq) } });
const keyed = (id, seq = 0) => ({ producer: { ...plain(id, seq).producer, partitionCount: 8 }, routed: { hashes: [0] } });
const kafka = (id, baseSequence = 0) => ({
  kafka: { stamp: { producerId: BigInt(id), producerEpoch: 0, baseSequence, recordCount: 1 }, ifUnknown: "accept" },
});
const limitedTo = (bytes) => ({ budgets: { ...AMPLE_BUDGETS, producersBytesMax: bytes } });

async function append(node, name, { routed, ...stamp }) {
  const { streamId } = node.metadata.view.streamByName(name);
  return (await settled(node.append(name, "x", { ...stamp, routed: routed && { ...routed, streamId } }))).kind;
}

/** Starts a node on which each of the streams has `PRODUCER_COUNT` producers, with ids from 0. */
async function crowded(names, stampOf, settings = {}) {
  const clock = new ManualClock();
  const { log, lines } = noted();
  const memoryPressure = new ManualMemory();
  const node = await settled(new TestNode({ clock, log, settings, memoryPressure }).start(1));
  for (const name of names) {
    await settled(node.create(name));
    await Promise.all(Array.from({ length: PRODUCER_COUNT }, (_, id) => append(node, name, stampOf(id))));
  }
  return { clock, node, lines, memoryPressure };
}

test("a full node accepts a new producer that sends a job's children", async () => {
  const { node, memoryPressure } = await crowded(["/jobs"], plain, limitedTo(KIB));
  const job = { key: null, headers: [], body: Buffer.from("job") };
  const child = { ...job, headers: [{ name: PARENT_HEADER, value: Buffer.from("ref") }] };
  memoryPressure.measure("full");
  await expect(append(node, "/jobs", { ...plain(500), records: [job] })).rejects.toThrow("cannot add a producer");
  expect(await append(node, "/jobs", { ...plain(500), records: [job, child] })).toBe("appended");
});

describe.each([
  ["HTTP", plain],
  ["Kafka", kafka],
])("%s producers", (_, stampOf) => {
  const names = Array.from({ length: 11 }, (_, at) => `/${at}`);
  /** The states of all streams are larger than two of these uploads. */
  const SMALL_BACKLOG = { backlogBytesMax: 26 * KIB, uploadBytes: 8 * KIB };

  /** Appends once to each stream, on a node whose backlog is empty. */
  async function afterOneAppendEach(settings) {
    const { node: first } = await crowded(names, stampOf);
    const node = await settled(first.restart({ settings }));
    const uploadsBefore = node.uploader.stats.uploadCount;
    for (const name of names) await append(node, name, stampOf(0, 1));
    await quiet();
    return { node, uploadCount: node.uploader.stats.uploadCount - uploadsBefore };
  }

  test("that are new to a crowded stream are refused only while they exceed their budget and memory is full", async () => {
    const { node, memoryPressure } = await crowded(["/crowded"], stampOf, limitedTo(KIB));
    await settled(node.create("/quiet"));
    memoryPressure.measure("full");
    await expect(append(node, "/crowded", stampOf(500))).rejects.toMatchObject({ code: "unavailable" });
    await append(node, "/crowded", stampOf(0, 1));
    await append(node, "/crowded", plain("pico-queue-1"));
    await append(node, "/quiet", stampOf(500));
    memoryPressure.measure("short");
    await append(node, "/crowded", stampOf(500));

    const withinBudget = await crowded(["/crowded"], stampOf);
    withinBudget.memoryPressure.measure("full");
    await append(withinBudget.node, "/crowded", stampOf(500));
  });

  test("are unloaded with their briefly idle stream when memory is full, and their retries are still recognized", async () => {
    const { clock, node, memoryPressure } = await crowded(["/crowded"], stampOf);
    await settled(node.engine.uploadNow());
    await clock.advance(2000);
    memoryPressure.measure("full");
    expect(node.streams.sessionCount).toBe(0);
    expect(await append(node, "/crowded", stampOf(0))).toBe("duplicate");
  });

  test("do not start an upload by being repeated in the WAL, and leave nothing in the backlog after one", async () => {
    const { node, uploadCount } = await afterOneAppendEach(SMALL_BACKLOG);
    expect(node.engine.backlogBytes).toBeGreaterThan(2 * SMALL_BACKLOG.uploadBytes);
    expect(uploadCount).toBe(0);
    await settled(node.engine.uploadNow());
    expect(node.engine.stats).toMatchObject({ backlogBytes: 0, backlogCostBytes: 0 });
  });

  test("do start an upload once they exceed the node's limit", async () => {
    const { uploadCount } = await afterOneAppendEach({ ...SMALL_BACKLOG, ...limitedTo(KIB) });
    expect(uploadCount).toBeGreaterThan(0);
  });

  test("do not make a WAL too large to be read before its upload", async () => {
    const { node } = await afterOneAppendEach(SMALL_BACKLOG);
    const { registration } = node.metadata;
    node.kill();
    const next = node.successor({ settings: { backlogBytesMax: node.engine.stats.backlogCostBytes } });
    await settled(next.recovery(registration).inspect(0));
    expect(next.engine.cache.pendingStreamIds()).toHaveLength(names.length);
  });

  test("leave the memory with an idle stream, and are still known afterwards", async () => {
    const { node, clock } = await crowded(["/a"], stampOf, limitedTo(KIB));
    await clock.advance(SWEEP_MS);
    const { count, bytes } = node.streams.producerStats;
    expect(count).toBe(PRODUCER_COUNT);
    await settled(node.engine.uploadNow());
    await clock.advance(SWEEP_MS);
    expect(node.streams.producerStats).toMatchObject({ count: 0, bytes: 0 });
    expect(await append(node, "/a", stampOf(7))).toBe("duplicate");
    expect(node.streams.producerStats).toMatchObject({ count, bytes });
  });
});

describe("over the budget", () => {
  test.each([
    ["Kafka", kafka],
    ["keyed", keyed],
  ])("the longest idle %s producers are forgotten with a warning, and can continue", async (_, stampOf) => {
    const { node, clock, lines } = await crowded(["/a"], stampOf, limitedTo(KIB));
    clock.stepWall(30 * HOUR_MS);
    await append(node, "/a", stampOf(0, 1));
    clock.stepWall(2 * HOUR_MS);
    // The node has only just started, so these producers may have been waiting for it.
    await clock.advance(PRODUCER_RETRY_MS - SWEEP_MS);
    expect(node.streams.producerStats.count).toBe(PRODUCER_COUNT);
    await clock.advance(SWEEP_MS);
    expect(lines).toMatchObject([
      { text: expect.stringContaining("warn: forgot idle"), fields: { count: PRODUCER_COUNT - 1, idleHours: 24 } },
    ]);
    expect(node.streams.producerStats).toMatchObject({ count: 1, forgottenCount: PRODUCER_COUNT - 1 });
    expect(await append(node, "/a", stampOf(0, 1))).toBe("duplicate");
    expect(await append(node, "/a", stampOf(1, 1))).toBe("appended");
    const next = await settled(node.restart());
    for (const id of [0, 1]) expect(await append(next, "/a", stampOf(id, 1))).toBe("duplicate");
  });

  test.each([
    ["Kafka producers that wrote within an hour", kafka, HOUR_MS - 60_000],
    ["keyed producers that wrote within an hour", keyed, HOUR_MS - 60_000],
    ["the producers of a plain stream", plain, 1000 * HOUR_MS],
    ["the ids of imports", (id) => keyed(`pico-import-${id}`), 1000 * HOUR_MS],
  ])("%s are kept with a warning, and a new one is accepted", async (_, stampOf, idleMs) => {
    const { node, clock, lines } = await crowded(["/a"], stampOf, limitedTo(KIB));
    clock.stepWall(idleMs - PRODUCER_RETRY_MS);
    await clock.advance(PRODUCER_RETRY_MS + 2 * SWEEP_MS);
    expect(lines.map(({ text }) => text)).toEqual([expect.stringMatching(/^warn: .*exceed.*give the node more memory/)]);
    expect(await append(node, "/a", stampOf(7))).toBe("duplicate");
    expect(await append(node, "/a", stampOf(500))).toBe("appended");
  });

  /** Returns the tail of a stream after a node without any budget has forgotten what it may. Each change is weeks old. */
  function afterForgetting(entry, changeOf) {
    const tail = new TailFold(emptyTailState());
    for (let at = 0; at < PRODUCER_COUNT; at++) {
      const position = { changeNumber: at + 1, baseOffset: at, nextOffset: at + 1, timestampMs: 0 };
      tail.apply({ ...position, producer: null, streamSeq: null, closes: false, ...changeOf(at) });
    }
    const earlier = tail.state();
    let nowMs = 0;
    const memory = new ProducerMemory({ monotonicMs: () => nowMs }, noted().log, 0);
    nowMs += PRODUCER_RETRY_MS;
    memory.update({ entry, tail });
    memory.forgetIdleProducers(1000 * HOUR_MS);
    expect(earlier.kafkaProducers?.size ?? earlier.producers.size).toBe(PRODUCER_COUNT);
    return tail;
  }

  test("an elastic topic's segment keeps the ids that a Durable Streams producer could use there", () => {
    const tail = afterForgetting({ segment: { lo: 0, hi: HASH_SPACE / 2 } }, plain);
    const ids = Array.from({ length: PRODUCER_COUNT }, (_, id) => String(id));
    expect([...tail.producers.keys()]).toEqual(ids.filter((id) => hashKey(Buffer.from(id)) < HASH_SPACE / 2));
  });

  test("a Kafka producer with an open transaction is kept", () => {
    const open = { kind: "open", transactionalId: "t", transactionNumber: 1 };
    const tail = afterForgetting({}, (id) => ({ kafkaStamp: kafka(id).kafka.stamp, transaction: id === 7 ? open : undefined }));
    expect(tail.kafkaProducers.keys()).toEqual([7n]);
  });
});
