import { expect, test } from "bun:test";
import { MemoryObjectStore } from "../../../../src/io/storage/memory-object-store.ts";
import { listAll } from "../../../../src/io/storage/object-store.ts";
import { MIB } from "../../../../src/lib/units.ts";
import { partKey } from "../../../../src/metadata/mirror/object-format.ts";
import { decodeSnapshotPart } from "../../../../src/metadata/mirror/snapshot-format.ts";
import { backupKey, type Image, listImages, readImage, writeImage } from "../../../../src/node/ops/backup/core/archive-format.ts";
import { ManualClock } from "../../../support/manual-clock.ts";

const name = { nodeId: -1, nodeEpoch: 7 };
const rowId = "1".repeat(32);
const IMAGE: Image = {
  atMs: 1000,
  database: {
    clusterIdentity: "a".repeat(32),
    snapshotHead: { index: 5, rowId, rowCount: 1, rowSum: 2n ** 64n - 1n },
    snapshotRows: [{ key: "s/1", value: Uint8Array.of(1) }],
    logRows: [{ index: 5, atMs: 900, rowId, proposer: name, batch: 2, payload: Uint8Array.of(2) }],
  },
  segments: [{ name, number: 3, bytes: Uint8Array.of(3) }],
  items: [
    { store: "objects", key: "c/data/0/1", sizeBytes: 10 },
    { store: "files", key: "_iceberg/~41/a.parquet", sizeBytes: 20 },
  ],
  tableFiles: [{ key: "_iceberg/~41/metadata/version-hint.text", value: Uint8Array.of(49) }],
  filesRoot: "s3://bucket/files",
};

test("the keys and bytes of version 1 do not change", async () => {
  const store = new MemoryObjectStore(new ManualClock());
  await writeImage(store, store.create.bind(store), "c", 1000, IMAGE);
  const stored = await Array.fromAsync(listAll(store, ""), async ({ key }) => `${key} ${Bun.hash.crc32((await store.read(key)) ?? "")}`);
  expect([...stored, ...IMAGE.items.map((item) => backupKey("c", item))]).toMatchInlineSnapshot(`
    [
      "c.backup/mirror/snapshot/0000000000001000/000000 1268617226",
      "c.backup/mirror/snapshot/0000000000001000/manifest 2455643041",
      "c.backup/objects/c/data/0/1",
      "c.backup/files/ee32ace89a54bbec5d9dec27130269d2b6285d8027440941d7414f318da0188a",
    ]
  `);
  expect(await readImage(store, "c", 1000)).toEqual(IMAGE);
});

test("the number of generations and the losses keep their stored names", async () => {
  const store = new MemoryObjectStore(new ManualClock());
  const image: Image = { ...IMAGE, keep: 7, isKeepDefault: true, losses: [{ key: "k", state: "accepted", message: "m" }] };
  await writeImage(store, store.create.bind(store), "c", 1, image);
  const [row] = decodeSnapshotPart((await store.read(partKey("c.backup", 1, 0))) ?? new Uint8Array(), "c.backup", 1, 0);
  expect(Buffer.from(row?.value ?? []).toString()).toEndWith(
    '"keep":7,"isKeepDefault":true,"losses":[{"key":"k","state":"accepted","message":"m"}]}',
  );
  expect(await readImage(store, "c", 1)).toEqual(image);
});

test("an image of several parts counts only once its manifest is there", async () => {
  const store = new MemoryObjectStore(new ManualClock());
  const large = { ...IMAGE, segments: [1, 2, 3].map((number) => ({ name, number, bytes: new Uint8Array(5 * MIB).fill(number) })) };
  await writeImage(store, store.create.bind(store), "c", 1, IMAGE);
  await writeImage(store, store.create.bind(store), "c", 2, large);
  expect(await readImage(store, "c", 2)).toEqual(large);
  expect(await listImages(store, "c")).toEqual([2, 1]);
  await store.delete(["c.backup/mirror/snapshot/0000000000000002/manifest"]);
  expect(await listImages(store, "c")).toEqual([1]);
});
