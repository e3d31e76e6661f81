/** Create times and Kafka's producers, through the WAL, uploads, trims and forks. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { KAFKA_PRODUCER_IDLE_MS, KAFKA_PRODUCERS_KEPT, PRODUCER_RETRY_MS } from "../../../../src/domain/limits.ts";
import { NO_KAFKA_PRODUCERS, noteKafkaBatch } from "../../../../src/engine/records/kafka-producers.ts";
import { systemClock } from "../../../../src/lib/clock.ts";
import { MIB } from "../../../../src/lib/units.ts";
import { buildBatch, decodeNow, textRecord } from "../../../api/kafka/support/batches.ts";
import { CountingStore } from "../../../support/counting-store.ts";
import { inLongRun } from "../../../support/long-run.ts";
import { SeededRandom } from "../../../support/seeded-random.ts";
import { TestNode } from "../../../support/test-node.ts";

setDefaultTimeout(180_000);

function produce(
  node: TestNode,
  name: string,
  timestampsMs: readonly number[],
  { key = null as string | null, value = "v", baseSequence = -1 } = {},
) {
  const { records } = decodeNow(
    buildBatch(
      timestampsMs.map(() => textRecord(value, key)),
      { timestampsMs },
    ),
  );
  const stamp = { producerId: 1n, producerEpoch: 0, baseSequence, recordCount: records.length };
  return node.append(name, "", { records, ...(baseSequence < 0 ? {} : { kafka: { stamp, ifUnknown: "retry" } }) });
}

function find(node: TestNode, name: string, time: number | "highest") {
  return node.streams.findByCreateTime(name, { time, pause: async () => {} });
}

async function createTimes(node: TestNode, name: string): Promise<number[]> {
  const { slices } = await node.streams.read({ name, from: "start", recordsMax: 0, bytesMax: 4 * MIB });
  return slices.flatMap(({ batch, from, to }) => Array.from({ length: to - from }, (_, i) => batch.cursorAt(from + i).createTimeMs));
}

test.each([1, 2, ...inLongRun(3, 4, 5, 6)])("a search by create time agrees with a scan (seed %d)", async (seed) => {
  const random = new SeededRandom(seed);
  let node = await new TestNode().start(1);
  await node.create("/0");
  const streams = [{ name: "/0", start: 0, times: [] as number[] }];
  // Times far behind and around the append times, or also ahead of them.
  const someTime = () =>
    random.pick([-1, random.below(1000), Date.now() - random.below(2000), Date.now() + (seed % 2) * random.below(9000)]);
  for (let step = 0; step < 120; step++) {
    const stream = random.pick(streams);
    const { name, times } = stream;
    const offset = stream.start + random.below(times.length - stream.start + 1);
    const choice = random.below(30);
    if (choice < 3) await node.engine.uploadNow();
    else if (choice < 4) node = await node.restart();
    else if (choice < 6) stream.start = (await node.streams.trim(name, BigInt(offset))).startOffset;
    else if (choice < 7) {
      const fork = { name: `/${streams.length}`, start: stream.start, times: times.slice(0, offset) };
      await node.create(fork.name, { fork: { sourceName: name, offset, subOffset: 0 } });
      streams.push(fork);
    } else if (choice < 15) times.push((await node.append(name, "http")).timestampMs ?? 0);
    else {
      const added = Array.from({ length: 1 + random.below(12) }, someTime);
      await produce(node, name, added, { key: random.pick([null, "k"]), value: "v".repeat(random.pick([1, 3000])) });
      times.push(...added);
    }
    const readable = times.slice(stream.start);
    expect(await createTimes(node, name)).toEqual(readable);
    for (const time of [0, someTime(), readable[random.below(readable.length)] ?? 0, "highest"] as const) {
      const at = readable.findIndex((each) => each >= (time === "highest" ? Math.max(...readable) : time));
      expect(await find(node, name, time)).toEqual(at < 0 ? null : { offset: stream.start + at, createTimeMs: readable[at] ?? 0 });
    }
  }
  node.kill();
});

test("a search by create time reads a logarithmic number of blocks", async () => {
  const store = new CountingStore(systemClock);
  const node = await new TestNode({ store }).start(1);
  await node.create("/s");
  // 128 blocks, in which every other record is older than all before it.
  for (let i = 1; i <= 256; i++) await produce(node, "/s", [1000 + i, 1000 - i], { value: "v".repeat(16_000) });
  await node.engine.uploadNow();
  store.reads.clear();
  expect(await find(node, "/s", 1200)).toEqual({ offset: 398, createTimeMs: 1200 });
  expect(store.reads.size).toBeGreaterThan(2);
  expect(store.reads.size).toBeLessThan(16);
  node.kill();
});

test("a retry is recognised after a crash, and after an upload", async () => {
  let node = await new TestNode().start(1);
  await node.create("/s");
  await node.append("/s", "http");
  // Each batch takes several WAL entries.
  const send = (baseSequence: number) => produce(node, "/s", [1, 2, 3], { value: "v".repeat(20_000), baseSequence });
  for (let round = 0; round < 4; round++) {
    expect(await send(3 * round)).toMatchObject({ kind: "appended", startOffset: 1 + 3 * round });
    if (round % 2 === 1) await node.engine.uploadNow();
    node = await node.restart();
    for (let old = 0; old <= round; old++) expect(await send(3 * old)).toMatchObject({ kind: "duplicate", startOffset: 1 + 3 * old });
  }
  node.kill();
});

test("a new producer evicts those idle for a day, and from a large table the longest idle that can no longer be retrying", () => {
  const producers = NO_KAFKA_PRODUCERS.copy();
  const note = (id: number, nowMs: number) =>
    noteKafkaBatch(producers, { producerId: BigInt(id), producerEpoch: 0, baseSequence: 0, recordCount: 1 }, 1, nowMs);
  for (let id = 0; id < KAFKA_PRODUCERS_KEPT; id++) note(id, 0);
  note(0, 1);
  note(KAFKA_PRODUCERS_KEPT, PRODUCER_RETRY_MS);
  expect([producers.size, producers.has(0n), producers.has(1n)]).toEqual([KAFKA_PRODUCERS_KEPT, true, false]);
  note(1, KAFKA_PRODUCER_IDLE_MS);
  expect([...producers.keys()]).toEqual([0n, BigInt(KAFKA_PRODUCERS_KEPT), 1n]);
});
