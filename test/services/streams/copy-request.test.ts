import { expect, test } from "bun:test";
import type { StoredRecord } from "../../../src/engine/records/record.ts";
import { runInline } from "../../../src/lib/async/work-queue.ts";
import { OLD_RECORDS_OPTION } from "../../../src/metadata/commands/stream-options.ts";
import { copyRequest } from "../../../src/services/streams/copy-request.ts";
import { ManualClock, settled } from "../../support/manual-clock.ts";
import { record, TestNode } from "../../support/test-node.ts";

const HOUR_MS = 3_600_000;

function copyTo(node: Pick<TestNode, "streams">, from: number, next: number, records: readonly StoredRecord[]) {
  return node.streams.append(runInline(copyRequest("/a", { from, next, records, producerId: "original", keepsOffsets: true })));
}

test("many gaps take one aborted range, and read the same from the cache, the WAL and data objects", async () => {
  let node = await new TestNode().start(1);
  const { streamId } = (await node.create("/a")).info;
  const records = Array.from({ length: 300 }, (_, at) => ({ ...record(`r${at}`), offset: 3 * at + 1, timestampMs: 1000 + at }));
  await copyTo(node, 0, 450, records.slice(0, 150));
  await copyTo(node, 450, 1000, records.slice(150));
  for (const isUploaded of [false, false, true]) {
    if (isUploaded) await node.engine.uploadNow();
    expect(await node.bodies("/a")).toEqual(records.map((_, at) => `r${at}`));
    expect(await node.streams.head("/a")).toMatchObject({ nextOffset: 1000, mayHaveGaps: true });
    const state = await node.engine.tailState(streamId);
    expect(state?.transactions?.aborted).toEqual([0, 1]);
    expect(state?.producers.get("original")?.producerEpoch).toBe(1000n);
    node = await node.restart();
  }
  node.kill();
});

test("a search by create time finds the record after a gap whose append time is later", async () => {
  let node = await new TestNode().start(1);
  await node.create("/a");
  const records = [2, 5, 8, 11].map((offset) => ({ ...record("r"), offset, timestampMs: 9000, eventTimeMs: 100 * offset }));
  await copyTo(node, 0, 14, records);
  const pause = async (): Promise<void> => {};
  for (let round = 0; round < 2; round++) {
    const { streamId } = await node.streams.head("/a");
    expect((await node.engine.tailState(streamId))?.maxCreateTimeMs).toBe(1100);
    expect(await node.streams.findByCreateTime("/a", { time: 600, pause })).toMatchObject({ offset: 8 });
    expect(await node.streams.findByCreateTime("/a", { time: "highest", pause })).toMatchObject({ offset: 11 });
    node = await node.restart();
  }
  node.kill();
});

test("retention trims copied records by their own age, also after a restart", async () => {
  const clock = new ManualClock();
  const node = await settled(new TestNode({ clock }).start(1));
  await settled(node.create("/a", { retention: { ms: HOUR_MS, bytes: null }, options: OLD_RECORDS_OPTION }));
  await clock.advance(5000);
  const ages = [2 * HOUR_MS, HOUR_MS - 60_000, 0];
  const records = ages.map((ageMs, offset) => ({ ...record(`r${offset}`), offset, timestampMs: clock.nowMs() - ageMs }));
  await settled(copyTo(node, 0, 3, records));
  await clock.advance(3000);
  expect(await settled(node.bodies("/a"))).toEqual(["r1", "r2"]);
  const restarted = await settled(node.restart());
  await clock.advance(10 * 60_000);
  expect(await settled(restarted.bodies("/a"))).toEqual(["r2"]);
  restarted.kill();
});
