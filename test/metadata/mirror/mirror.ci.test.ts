import { expect, test } from "bun:test";
import { GC_RETRY_MS_MAX } from "../../../src/domain/limits.ts";
import { encodeLogChunk } from "../../../src/metadata/mirror/chunk-format.ts";
import { MIRROR_CHUNKS_MAX } from "../../../src/metadata/mirror/log-mirror.ts";
import { MIRROR_SNAPSHOT_INTERVAL_MS } from "../../../src/metadata/mirror/mirror.ts";
import { logKey, manifestKey } from "../../../src/metadata/mirror/object-format.ts";
import { quiet } from "../../support/manual-clock.ts";
import { noted } from "../../support/noted-log.ts";
import { CLUSTER, IDENTITY, MirrorFixture } from "./mirror-fixture.ts";

test("old snapshots are retained during a GC hold, even if a clock jump makes it look expired", async () => {
  const f = new MirrorFixture();
  const view = { appliedIndex: 0, gcHeldUntilMs: f.clock.nowMs() + 3_600_000 };
  let isSteady = true;
  const mirror = f.mirror({
    view,
    get isDatabaseClockSteady() {
      return isSteady;
    },
  });
  const indexes: number[] = [];
  for (let round = 0; round < 3; round++) {
    f.addStreams(3);
    indexes.push(await f.snapshot());
    view.appliedIndex = f.head;
    expect(await mirror.takeSnapshot()).toBeTrue();
  }
  const manifests = async () => (await f.store.keys()).filter((key) => key.endsWith("manifest"));
  const round = async () => {
    await f.clock.advance(MIRROR_SNAPSHOT_INTERVAL_MS);
    await quiet();
  };
  mirror.start();
  await round();
  expect(await manifests()).toHaveLength(3);
  view.gcHeldUntilMs = f.clock.nowMs();
  isSteady = false;
  await round();
  expect(await manifests()).toHaveLength(3);
  isSteady = true;
  await round();
  expect((await manifests()).sort()).toEqual(indexes.slice(1).map((index) => manifestKey(CLUSTER, index)));
  const stopped = mirror.stop();
  await f.clock.advance(1);
  await stopped;
  expect(f.fatal).toEqual([]);
});

test("rejected deletes are logged once and retried with backoff until they succeed", async () => {
  const f = new MirrorFixture();
  const { log, lines } = noted();
  const mirror = f.mirror({}, log);
  for (let round = 0; round < 3; round++) {
    f.addStreams(3);
    await f.snapshot();
    expect(await mirror.takeSnapshot()).toBeTrue();
  }
  f.store.refusal = () => "AccessDenied";
  f.store.takeCalls();
  mirror.start();
  await f.clock.advance(2 * GC_RETRY_MS_MAX);
  const deletes = f.store.takeCalls().filter((call) => call === "delete").length;
  expect(deletes).toBeGreaterThan(2);
  expect(deletes).toBeLessThan((2 * GC_RETRY_MS_MAX) / MIRROR_SNAPSHOT_INTERVAL_MS / 10);
  expect(lines.map(({ text, fields }) => [text.slice(0, 5), fields.code])).toEqual([["warn:", "AccessDenied"]]);
  f.store.refusal = () => null;
  await f.clock.advance(GC_RETRY_MS_MAX);
  expect((await f.store.keys()).filter((key) => key.endsWith("manifest"))).toHaveLength(2);
  expect(lines.at(-1)?.text).toBe("info: the store accepts deletes of mirror objects again");
  const stopped = mirror.stop();
  await f.clock.advance(1);
  await stopped;
  expect(f.fatal).toEqual([]);
});

test("a large number of chunks triggers a snapshot however small they are", async () => {
  const f = new MirrorFixture();
  f.addStreams(MIRROR_CHUNKS_MAX);
  const index = await f.snapshot();
  const { rows } = await f.sql.readLog(index - 1, 1);
  const cluster = { clusterId: CLUSTER, clusterIdentity: IDENTITY };
  await f.store.inner.create(logKey(CLUSTER, index), encodeLogChunk(cluster, { rows, contiguousFrom: 1 }));
  /** Returns the mirrored snapshot's index given a log of this many chunks. Only the last chunk is read, so the others are stubs. */
  const snapshotIndexWith = async (chunks: number) => {
    for (let at = 1; at < chunks; at++) await f.store.inner.create(logKey(CLUSTER, index - at), new Uint8Array(1));
    const mirror = f.mirror();
    mirror.start();
    await f.clock.advance(2 * MIRROR_SNAPSHOT_INTERVAL_MS);
    const stopped = mirror.stop();
    await f.clock.advance(1);
    await stopped;
    return mirror.stats.snapshotIndex;
  };
  expect(await snapshotIndexWith(MIRROR_CHUNKS_MAX - 1)).toBe(0);
  expect(await snapshotIndexWith(MIRROR_CHUNKS_MAX)).toBe(index);
  expect(f.fatal).toEqual([]);
}, 180_000);
