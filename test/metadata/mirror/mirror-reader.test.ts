import { beforeEach, expect, test } from "bun:test";
import { encodeLogChunk } from "../../../src/metadata/mirror/chunk-format.ts";
import { findMirror, type MirroredLogEnd, readMirroredLog } from "../../../src/metadata/mirror/mirror-reader.ts";
import { logKey, manifestKey, partKey } from "../../../src/metadata/mirror/object-format.ts";
import { CLUSTER, IDENTITY, MirrorFixture } from "./mirror-fixture.ts";

let f: MirrorFixture;
beforeEach(() => {
  f = new MirrorFixture();
  f.addStreams(9);
});

/** Stores the rows from `first` up to `last` as one chunk. */
async function store(first: number, last: number, repair = 0): Promise<void> {
  const rows = f.database.statements.readLog(first - 1, last - first + 1).rows;
  const bytes = encodeLogChunk({ clusterId: CLUSTER, clusterIdentity: IDENTITY }, { rows, contiguousFrom: 1 });
  await f.store.inner.create(logKey(CLUSTER, first, repair), bytes);
}

async function readFrom(from: number): Promise<MirroredLogEnd & { readonly rows: readonly number[] }> {
  const rows: number[] = [];
  const { chunks } = await findMirror(f.store, CLUSTER);
  const end = await readMirroredLog(f.store, CLUSTER, chunks, from, async (page) => {
    rows.push(...page.map(({ index }) => index));
  });
  return { ...end, rows };
}

test("each row is delivered once even if chunks overlap", async () => {
  await store(1, 4);
  await store(3, 6);
  await store(5, 5);
  await store(7, 8);
  expect(await readFrom(2)).toEqual({ rows: [2, 3, 4, 5, 6, 7, 8], lastIndex: 8, corruptChunks: [], resumesAt: null });
});

test("reading stops at a gap and reports where the log resumes", async () => {
  await store(1, 3);
  await store(5, 6);
  expect(await readFrom(1)).toEqual({ rows: [1, 2, 3], lastIndex: 3, corruptChunks: [], resumesAt: 5 });
});

test("corrupt and missing chunks are reported, and their rows are read from other chunks if possible", async () => {
  await store(1, 3);
  await store(4, 6);
  await store(4, 6, 1);
  await store(7, 8);
  await f.corrupt(logKey(CLUSTER, 4));
  f.store.hides = (key) => key === logKey(CLUSTER, 7);
  const { corruptChunks: damage, ...end } = await readFrom(1);
  expect(end).toEqual({ rows: [1, 2, 3, 4, 5, 6], lastIndex: 6, resumesAt: null });
  expect(damage.map(({ first }) => first)).toEqual([4, 7]);
});

test("chunks before the first requested row are not read", async () => {
  await store(1, 3);
  await store(4, 6);
  await store(7, 8);
  const { chunks } = await findMirror(f.store, CLUSTER);
  for (const [from, reads] of [
    [6, 2],
    [7, 1],
  ] as const) {
    f.store.takeCalls();
    await readMirroredLog(f.store, CLUSTER, chunks, from, async () => {});
    expect(f.store.takeCalls()).toEqual(Array.from({ length: reads }, () => "read"));
  }
});

test("only snapshots with a manifest are listed, newest first", async () => {
  for (const index of [3, 7]) await f.store.inner.create(manifestKey(CLUSTER, index), new Uint8Array(1));
  for (const index of [3, 9]) await f.store.inner.create(partKey(CLUSTER, index, 0), new Uint8Array(1));
  expect((await findMirror(f.store, CLUSTER)).snapshots).toEqual([7, 3]);
});
