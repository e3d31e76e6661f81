/**
 * A marker records in the bucket that a node had applied the command log up to an index, and the row id at that index. Nothing
 * is deleted from the store until there is a marker at or above the command that justifies the delete. So the bucket alone is
 * enough to detect a database that was rolled back to before that command, or that belongs to another cluster.
 *
 * Each marker is one immutable object at `<cluster>/marker/<index, 16 digits>`:
 *
 * ```
 *  byte  size  field
 *     0     8  checksum64 of everything after it: bytes [8, end)
 *     8     4  magic "PICM"
 *    12     2  version, 1
 *    14     2  reserved, 0
 *    16     8  index
 *    24    16  row id of the log row at the index
 *    40    16  cluster identity, chosen when the database was created
 *    56     …  cluster id: varint length, UTF-8
 * ```
 *
 * Within one history only the highest marker matters, and lower ones may be deleted once it is certainly stored. After a
 * rollback the bucket may have markers of two histories, so all of them are compared with the log (`lost-markers.ts`).
 *
 * Known limit: nodes keep no spare object to delete first, so a bucket that is too full for a marker cannot be freed by deletes.
 */

import { listAll, type ObjectStore } from "../../io/storage/object-store.ts";
import { ByteReader, ByteWriter, utf8Encoder } from "../../lib/bytes.ts";
import { checksum64 } from "../../lib/checksum.ts";
import { PicoError } from "../../lib/errors.ts";

export interface StoreMarker {
  /** The command log was applied up to here. */
  readonly index: number;
  /** 32 hex digits: the row id at `index`. */
  readonly rowId: string;
  /** 32 hex digits that name the database. */
  readonly clusterIdentity: string;
  readonly clusterId: string;
}

const MAGIC = 0x5049434d;
const VERSION = 1;
const CHECKED_FROM = 8;
/** Digits of the largest index that a double holds exactly. */
const INDEX_DIGITS = 16;

export function markerPrefix(clusterId: string): string {
  return `${clusterId}/marker/`;
}

/**
 * Takes the place of the cluster id for markers that may be ahead of the mirror. They detect a rollback of Postgres, and justify no delete.
 * They are kept apart because a database that is rebuilt from the mirror lacks their commands, and must still be usable.
 */
export function unmirroredScope(clusterId: string): string {
  return `${clusterId}/mirror`;
}

export function markerKey(clusterId: string, index: number): string {
  return `${markerPrefix(clusterId)}${String(index).padStart(INDEX_DIGITS, "0")}`;
}

/** Returns the index in a marker's key, or null if the key is not a marker's. */
export function parseMarkerKey(clusterId: string, key: string): number | null {
  const index = Number(key.slice(markerPrefix(clusterId).length));
  return Number.isSafeInteger(index) && markerKey(clusterId, index) === key ? index : null;
}

export function encodeMarker({ index, rowId, clusterIdentity, clusterId }: StoreMarker): Uint8Array {
  const out = new ByteWriter();
  out.bigU64(0n);
  out.u32(MAGIC);
  out.u16(VERSION);
  out.u16(0);
  out.u64(index);
  out.bytes(Uint8Array.fromHex(rowId));
  out.bytes(Uint8Array.fromHex(clusterIdentity));
  out.lengthPrefixed(utf8Encoder.encode(clusterId));
  const bytes = out.copy();
  new DataView(bytes.buffer, bytes.byteOffset).setBigUint64(0, checksum64(bytes.subarray(CHECKED_FROM)));
  return bytes;
}

/** Throws `corrupt` if a byte is wrong or the marker belongs under another key, and `incompatible` if a newer version wrote it. */
export function decodeMarker(bytes: Uint8Array, clusterId: string, index: number): StoreMarker {
  const where = `marker ${markerKey(clusterId, index)}`;
  const reader = new ByteReader(bytes, 0, bytes.length, where);
  if (reader.bigU64() !== checksum64(bytes.subarray(CHECKED_FROM))) throw corruptMarker(where, "the checksum does not match");
  if (reader.u32() !== MAGIC) throw corruptMarker(where, "the magic number is wrong");
  const version = reader.u16();
  if (version !== VERSION) {
    throw new PicoError(
      "incompatible",
      `${where} has format version ${version}, but this program reads version ${VERSION}; upgrade PicoMQ`,
      {
        where,
      },
    );
  }
  if (reader.u16() !== 0) throw corruptMarker(where, "the reserved bytes are set");
  const marker = {
    index: reader.u64(),
    rowId: reader.bytes(16).toHex(),
    clusterIdentity: reader.bytes(16).toHex(),
    clusterId: reader.text(),
  };
  reader.expectEnd();
  if (marker.index !== index || marker.clusterId !== clusterId) {
    throw corruptMarker(where, `it belongs under ${markerKey(marker.clusterId, marker.index)}`);
  }
  return marker;
}

/** Returns the marker at `index`, or null if there is none. Throws the errors of the store and of `decodeMarker`. */
export async function readMarker(store: ObjectStore, clusterId: string, index: number): Promise<StoreMarker | null> {
  const bytes = await store.read(markerKey(clusterId, index));
  return bytes === null ? null : decodeMarker(bytes, clusterId, index);
}

/** Returns the indexes of all markers in ascending order, whatever order the store lists them in. */
export async function listMarkers(store: ObjectStore, clusterId: string): Promise<readonly number[]> {
  const indexes: number[] = [];
  for await (const { key } of listAll(store, markerPrefix(clusterId))) {
    const index = parseMarkerKey(clusterId, key);
    if (index !== null) indexes.push(index);
  }
  return indexes.sort((left, right) => left - right);
}

/** Returns the highest marker, or null if there are no markers. Throws the same errors as `readMarker`. */
export async function highestMarker(store: ObjectStore, clusterId: string): Promise<StoreMarker | null> {
  for (let attempt = 1; ; attempt++) {
    const index = (await listMarkers(store, clusterId)).at(-1);
    if (index === undefined) return null;
    const marker = await readMarker(store, clusterId, index);
    if (marker !== null) return marker;
    // Another node replaced it with a higher one between the list and the read.
    if (attempt >= HIGHEST_ATTEMPTS_MAX) {
      throw new PicoError("storage_failed", `marker ${markerKey(clusterId, index)} is listed by the store but cannot be found when read`, {
        key: markerKey(clusterId, index),
      });
    }
  }
}

/** How many times a listed marker may be missing on read before that counts as a store failure. */
const HIGHEST_ATTEMPTS_MAX = 5;

function corruptMarker(where: string, what: string): PicoError {
  return new PicoError(
    "corrupt",
    `${where} is corrupt: ${what}. The marker protects stored data from an outdated database; nothing was deleted. ` +
      "Restore the object from a copy of the bucket. If there is no copy and the database is certainly the newest, delete this one object",
    { where },
  );
}
