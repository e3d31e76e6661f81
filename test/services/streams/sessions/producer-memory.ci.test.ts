import { describe, expect, test } from "bun:test";
import { KAFKA_PRODUCER_IDLE_MS, PRODUCER_IDLE_MS } from "../../../../src/domain/limits.ts";
import { AMPLE_BUDGETS } from "../../../../src/domain/memory/memory-budgets.ts";
import { PRODUCER_MEMORY_BYTES } from "../../../../src/engine/records/tail-fold.ts";
import { KIB } from "../../../../src/lib/units.ts";
import { codeOf } from "../../../support/code-of.ts";
import { ManualClock, quiet, settled } from "../../../support/manual-clock.ts";
import { noted } from "../../../support/noted-log.ts";
import { TestNode } from "../../../support/test-node.ts";

const PRODUCER_COUNT = 100;

const plain = (id, seq = 0) => ({ producer: { producerId: `${id}`, producerEpoch: 0n, seq: BigInt(seq) } });
const keyed = (id, seq = 0) => ({ producer: { ...plain(id, seq).producer, partitionCount: 8 }, routed: { hashes: [0] } });
const kafka = (id, baseSequence = 0) => ({
  kafka: { stamp: { producerId: BigInt(id), producerEpoch: 0, baseSequence, recordCount: 1 }, ifUnknown: "retry" },
});
const limitedTo = (bytes) => ({ budgets: { ...AMPLE_BUDGETS, producerCacheBytes: bytes - 1, producersBytesMax: bytes } });

async function append(node, name, { routed, ...stamp }) {
  const { streamId } = node.metadata.view.streamByName(name);
  return (await settled(node.append(name, "x", { ...stamp, routed: routed && { ...routed, streamId } }))).kind;
}

/** Starts a node on which each of the streams has `PRODUCER_COUNT` producers, with ids from 0. */
async function crowded(names, stampOf, settings = {}) {
  const clock = new ManualClock();
  const { log, lines } = noted();
  const node = await settled(new TestNode({ clock, log, settings }).start(1));
  for (const name of names) {
    await settled(node.create(name));
    await Promise.all(Array.from({ length: PRODUCER_COUNT }, (_, id) => append(node, name, stampOf(id))));
  }
  return { clock, node, lines };
}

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

  test("at the limit, only a new one in a crowded stream is rejected, with one warning", async () => {
    const { node, lines } = await crowded(["/a"], stampOf, limitedTo(KIB));
    for (const id of [500, 501]) expect(await codeOf(() => append(node, "/a", stampOf(id)))).toBe("unavailable");
    expect(lines.map(({ text }) => text)).toEqual([expect.stringMatching(/^warn: .*give the node more memory/)]);
    expect(await append(node, "/a", stampOf(0))).toBe("duplicate");
    expect(await append(node, "/a", stampOf(0, 1))).toBe("appended");
    expect(await append(node, "/a", {})).toBe("appended");
    expect(await append(node, "/a", plain("pico-schedules-1"))).toBe("appended");
    await settled(node.create("/b"));
    expect(await append(node, "/b", stampOf(500))).toBe("appended");
  });

  test("leave the memory with an idle stream, and are still known afterwards", async () => {
    const { node, clock } = await crowded(["/a"], stampOf, limitedTo(KIB));
    const { count, bytes } = node.streams.producerStats;
    expect(count).toBe(PRODUCER_COUNT);
    await settled(node.engine.uploadNow());
    await clock.advance(10_000);
    expect(node.streams.producerStats).toMatchObject({ count: 0, bytes: 0 });
    expect(await append(node, "/a", stampOf(7))).toBe("duplicate");
    expect(node.streams.producerStats).toMatchObject({ count, bytes });
  });
});

describe("at the limit of memory", () => {
  test("a new Kafka producer replaces those that have been idle for a day", async () => {
    const { node, clock } = await crowded(["/a"], kafka, limitedTo(KIB));
    clock.stepWall(KAFKA_PRODUCER_IDLE_MS);
    expect(await append(node, "/a", kafka(500))).toBe("appended");
    expect(node.streams.producerStats.count).toBe(1);
  });

  test("a partition forgets the producers that have been idle for a week and says so, and they can continue", async () => {
    const { node, clock, lines } = await crowded(["/a"], keyed, limitedTo(PRODUCER_COUNT * PRODUCER_MEMORY_BYTES));
    clock.stepWall(PRODUCER_IDLE_MS - 1);
    await append(node, "/a", keyed(0, 1));
    expect(await codeOf(() => append(node, "/a", keyed(500)))).toBe("unavailable");
    clock.stepWall(1);
    expect(await append(node, "/a", keyed(500))).toBe("appended");
    expect(lines.at(-1)).toMatchObject({ text: expect.stringContaining("idle for a week"), fields: { count: PRODUCER_COUNT - 1 } });
    expect(node.streams.producerStats).toMatchObject({ count: 2, bytes: 2 * PRODUCER_MEMORY_BYTES });
    expect(await append(node, "/a", keyed(1, 9))).toBe("appended");
    const next = await settled(node.restart());
    for (const stamp of [keyed(0, 1), keyed(1, 9), keyed(500)]) expect(await append(next, "/a", stamp)).toBe("duplicate");
  });

  test("a plain stream forgets no producer, because that could not continue", async () => {
    const { node, clock } = await crowded(["/a"], plain, limitedTo(KIB));
    clock.stepWall(PRODUCER_IDLE_MS);
    expect(await codeOf(() => append(node, "/a", plain(500)))).toBe("unavailable");
    expect(await append(node, "/a", plain(0, 1))).toBe("appended");
  });
});
