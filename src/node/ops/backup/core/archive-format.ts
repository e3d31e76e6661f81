/**
 * The format of an archive. All its keys are below `<cluster>.backup/`:
 *
 * | key | content |
 * | --- | --- |
 * | `objects/<key>` | a data object or a payload |
 * | `files/<SHA-256 of the key>` | a data file or a manifest of a table. Its own key may have characters that cannot be listed |
 * | `mirror/snapshot/<time>/…` | a generation's image, as rows in the format of a mirrored snapshot, whose manifest is written last |
 *
 * The image has the rows `info` (JSON), `log` (a mirrored chunk), `state/<key>`, `wal/<node id>/<epoch>/<number>`, `table/<key>`, and
 * `objects/<key>` or `files/<key>` with the size of each copy. The members `keep`, `isKeepDefault`, `losses`, `restoredAtMs` and
 * `siblings` of `info` are optional.
 */

import type { RegistrationName } from "../../../../domain/identity/registration.ts";
import type { DatabaseDump, SnapshotRow } from "../../../../io/sql/sql-store.ts";
import type { ObjectStore } from "../../../../io/storage/object-store.ts";
import { utf8Encoder } from "../../../../lib/bytes.ts";
import { PicoError } from "../../../../lib/errors.ts";
import { MIB } from "../../../../lib/units.ts";
import { decodeLogChunk, encodeLogChunk } from "../../../../metadata/mirror/chunk-format.ts";
import { findMirror } from "../../../../metadata/mirror/mirror-reader.ts";
import { checksumOf, manifestKey, partKey } from "../../../../metadata/mirror/object-format.ts";
import { encodeSnapshotManifest, encodeSnapshotPart, type SnapshotManifest } from "../../../../metadata/mirror/snapshot-format.ts";
import { mirroredRows, readSnapshotManifest, verifyMirroredSnapshot } from "../../../../metadata/mirror/snapshot-reader.ts";
import { RowSum } from "../../../../metadata/state/state-hash.ts";

const VERSION = 1;
const PART_BYTES = 8 * MIB;

/** An object that never changes, so that later backups need not copy it again. */
export interface Item {
  readonly store: "objects" | "files";
  readonly key: string;
  readonly sizeBytes: number;
}

export interface CopiedSegment {
  readonly name: RegistrationName;
  readonly number: number;
  readonly bytes: Uint8Array;
}

/** Something that the cluster needed, but did not have intact. The image still lists it as an item if the archive has its copy. */
export interface Loss {
  /** Of the item, of a table's directory, or of lost records. */
  readonly key: string;
  /** `accepted` is a loss that the operator has confirmed. */
  readonly state: "lost" | "accepted";
  readonly message: string;
}

/** The last generation of another copy of the cluster (`lineage.ts`). */
export interface Sibling {
  readonly index: number;
  readonly atMs: number;
}

/** The state of a cluster at one moment. */
export interface Image {
  readonly atMs: number;
  readonly database: DatabaseDump;
  readonly segments: readonly CopiedSegment[];
  readonly items: readonly Item[];
  /** The metadata files and version hints of tables. A restored cluster writes others under the same keys. */
  readonly tableFiles: readonly SnapshotRow[];
  /** The root in the URLs of the tables' files. */
  readonly filesRoot: string;
  /** How many generations the archive keeps. @default 1 */
  readonly keep?: number | undefined;
  /** Nobody has chosen `keep`. An image without both members was written to keep one generation. */
  readonly isKeepDefault?: true | undefined;
  /** @default none */
  readonly losses?: readonly Loss[] | undefined;
  /** When the cluster was last restored, or 0. @default unknown */
  readonly restoredAtMs?: number | undefined;
  /** @default none */
  readonly siblings?: readonly Sibling[] | undefined;
}

/** An image without its large parts. */
export interface ImageOutline extends Pick<Image, "atMs" | "items" | "keep" | "isKeepDefault" | "losses" | "restoredAtMs" | "siblings"> {
  readonly clusterIdentity: string;
  /** The end of the command log. */
  readonly head: { readonly index: number; readonly rowId: string };
}

export function backupRoot(clusterId: string): string {
  return `${clusterId}.backup`;
}

export function backupKey(clusterId: string, { store, key }: Pick<Item, "store" | "key">): string {
  return `${backupRoot(clusterId)}/${store}/${store === "files" ? Bun.CryptoHasher.hash("sha256", key, "hex") : key}`;
}

/** Returns the indexes of the complete images, newest first. */
export async function listImages(store: ObjectStore, clusterId: string): Promise<readonly number[]> {
  return (await findMirror(store, backupRoot(clusterId))).snapshots;
}

/** Writes with `create`, and resolves once the image has been read back. `index` must be above that of every earlier image. */
export async function writeImage(
  store: ObjectStore,
  create: ObjectStore["create"],
  clusterId: string,
  index: number,
  image: Image,
): Promise<void> {
  await verifyMirroredSnapshot(store, backupRoot(clusterId), await createImage(create, clusterId, index, image));
}

/** Passes each object of the image to `create`, the manifest last. */
export async function createImage(
  create: (key: string, bytes: Uint8Array) => Promise<unknown>,
  clusterId: string,
  index: number,
  image: Image,
): Promise<SnapshotManifest> {
  const { atMs, filesRoot, database, keep, isKeepDefault, losses, restoredAtMs, siblings } = image;
  const { clusterIdentity, snapshotHead, logRows } = database;
  const cluster = { clusterId: backupRoot(clusterId), clusterIdentity };
  const head = { ...snapshotHead, rowSum: String(snapshotHead.rowSum) };
  const info = { version: VERSION, atMs, filesRoot, snapshotHead: head, keep, isKeepDefault, losses, restoredAtMs, siblings };
  const rows: SnapshotRow[] = [
    { key: "info", value: utf8Encoder.encode(JSON.stringify(info)) },
    { key: "log", value: encodeLogChunk(cluster, { rows: logRows, contiguousFrom: Math.max(1, snapshotHead.index) }) },
    ...database.snapshotRows.map(({ key, value }) => ({ key: `state/${key}`, value })),
    ...image.segments.map(({ name, number, bytes }) => ({ key: `wal/${name.nodeId}/${name.nodeEpoch}/${number}`, value: bytes })),
    ...image.tableFiles.map(({ key, value }) => ({ key: `table/${key}`, value })),
    ...image.items.map((item) => ({ key: `${item.store}/${item.key}`, value: utf8Encoder.encode(String(item.sizeBytes)) })),
  ];
  const sum = new RowSum();
  const parts: SnapshotManifest["parts"][number][] = [];
  let start = 0;
  let sizeBytes = 0;
  for (const [at, { key, value }] of rows.entries()) {
    sum.add(key, value);
    sizeBytes += key.length + value.length;
    if (sizeBytes < PART_BYTES && at < rows.length - 1) continue;
    const bytes = encodeSnapshotPart(cluster, index, parts.length, rows.slice(start, at + 1));
    await create(partKey(cluster.clusterId, index, parts.length), bytes);
    parts.push({ bytes: bytes.length, checksum: checksumOf(bytes) });
    start = at + 1;
    sizeBytes = 0;
  }
  const manifest = { head: { index, rowId: clusterIdentity, rowCount: sum.rowCount, rowSum: sum.rowSum }, parts };
  await create(manifestKey(cluster.clusterId, index), encodeSnapshotManifest(cluster, manifest));
  return manifest;
}

/** Throws `corrupt` or `incompatible` if the image cannot be read. */
export function readImage(store: ObjectStore, clusterId: string, index: number): Promise<Image> {
  return readRows(store, clusterId, index, () => true);
}

/** Verifies all rows, and makes an image of those that `isKept` selects. */
async function readRows(store: ObjectStore, clusterId: string, index: number, isKept: (row: SnapshotRow) => boolean): Promise<Image> {
  const root = backupRoot(clusterId);
  const manifest = await readSnapshotManifest(store, root, index);
  if (manifest === null) {
    const where = manifestKey(root, index);
    throw new PicoError("corrupt", `${where} has just been deleted from ${store.description}`, { where });
  }
  const parts = await Array.fromAsync(mirroredRows(store, root, manifest), (rows) => rows.filter(isKept));
  const byKind = Map.groupBy(parts.flat(), ({ key }) => key.split("/", 1)[0]);
  const rowsOf = (kind: string): SnapshotRow[] =>
    (byKind.get(kind) ?? []).map(({ key, value }) => ({ key: key.slice(kind.length + 1), value }));
  const only = (kind: string): Uint8Array => rowsOf(kind)[0]?.value ?? new Uint8Array();
  const info = JSON.parse(Buffer.from(only("info")).toString());
  const { version, atMs, filesRoot, snapshotHead: head, keep, isKeepDefault, losses, restoredAtMs, siblings } = info;
  if (version !== VERSION) {
    throw new PicoError("incompatible", `the backup has version ${version}, but this program reads ${VERSION}; upgrade PicoMQ`, {
      version,
    });
  }
  const { rows: logRows, clusterIdentity } = decodeLogChunk(only("log"), root, Math.max(1, head.index));
  const database = { clusterIdentity, snapshotHead: { ...head, rowSum: BigInt(head.rowSum) }, snapshotRows: rowsOf("state"), logRows };
  const segments = rowsOf("wal").map(({ key, value: bytes }) => {
    const [nodeId = 0, nodeEpoch = 0, number = 0] = key.split("/").map(Number);
    return { name: { nodeId, nodeEpoch }, number, bytes };
  });
  const items = (["objects", "files"] as const).flatMap((kind) =>
    rowsOf(kind).map(({ key, value }) => ({ store: kind, key, sizeBytes: Number(Buffer.from(value).toString()) })),
  );
  return { atMs, database, segments, items, tableFiles: rowsOf("table"), filesRoot, keep, isKeepDefault, losses, restoredAtMs, siblings };
}

/** Verifies the whole image, and throws as `readImage` does. */
export async function readOutline(store: ObjectStore, clusterId: string, index: number): Promise<ImageOutline> {
  return outlineOf(await readRows(store, clusterId, index, ({ key }) => !key.startsWith("wal/")));
}

export function outlineOf({ atMs, items, keep, isKeepDefault, losses, restoredAtMs, siblings, database }: Image): ImageOutline {
  const { index, rowId } = database.logRows.at(-1) ?? database.snapshotHead;
  return {
    atMs,
    items,
    keep,
    isKeepDefault,
    losses,
    restoredAtMs,
    siblings,
    clusterIdentity: database.clusterIdentity,
    head: { index, rowId },
  };
}
