/**
 * A committed data object that is read sequentially, bypassing the block cache. The caller validates the bytes.
 *
 * `corrupt` and `incompatible` errors name the object's key and byte range and carry the detail `objectId`. Store errors
 * keep their code and message. A missing object throws `MissingObject`.
 */

import type { ObjectStore } from "../../io/storage/object-store.ts";
import { assert } from "../../lib/assert.ts";
import { isPicoError, PicoError } from "../../lib/errors.ts";
import { type ObjectEntry, objectKey } from "../../metadata/state/entries.ts";
import { type BlockCodec, decompressBlock } from "./block-codec.ts";
import type { IndexEntry } from "./format.ts";

export interface ScanDeps {
  readonly codec: BlockCodec;
  readonly store: ObjectStore;
  readonly clusterId: string;
  /** Wraps each wait for the store. */
  readonly idle: <Result>(wait: Promise<Result>) => Promise<Result>;
  /** Called with the size of each read. */
  readonly onRead: (bytes: number) => void;
  /** Gets buffers of record blocks that the scan no longer needs. Batches that it returned earlier may still refer to them. */
  readonly releaseRecords?: (window: Uint8Array) => void;
  /**
   * Frees each decompressed block as the scan moves past it, so that the next one reuses its memory. The caller must then copy whatever it
   * keeps of a batch before it advances. @default false
   */
  readonly freesBlocks?: boolean;
}

/** The store does not have the object. */
export class MissingObject extends Error {
  constructor(
    readonly objectId: number,
    readonly key: string,
  ) {
    super(`data object ${key} is missing from the store`);
  }
}

export class ScanSource {
  readonly objectId: number;
  readonly key: string;
  readonly sizeBytes: number;

  constructor(
    readonly deps: ScanDeps,
    entry: ObjectEntry,
  ) {
    assert(entry.summary !== null, "only committed objects are scanned");
    this.objectId = entry.objectId;
    this.key = objectKey(deps.clusterId, entry);
    this.sizeBytes = entry.summary.sizeBytes;
  }

  read(start: number, end: number): Promise<Uint8Array> {
    return this.deps.idle(this.fetch(start, end));
  }

  /** Like `read`, for a caller that goes on working meanwhile. */
  async fetch(start: number, end: number): Promise<Uint8Array> {
    const { store, onRead } = this.deps;
    const bytes = await store.read(this.key, { start, end }).catch((error) => this.#throwWithObjectId(error));
    if (bytes === null) throw new MissingObject(this.objectId, this.key);
    onRead(bytes.length);
    return this.checked(start, end, (what) => {
      if (bytes.length === end - start) return bytes;
      throw corrupt(what, `the store has only ${bytes.length} of these bytes`);
    });
  }

  /** Returns the contents of a compressed block whose checksum is verified. */
  decompress(entry: IndexEntry, frame: Uint8Array): Promise<Uint8Array> {
    const [start, end] = [entry.position, entry.position + entry.length];
    return decompressBlock(this.deps.codec, frame, entry, this.#describe(start, end)).catch((error) => this.#throwAt(start, end, error));
  }

  /** Adds the object id to a store error, because a store may fail permanently on one object while serving the others. */
  #throwWithObjectId(error: unknown): never {
    if (!isPicoError(error, "storage_failed")) throw error;
    throw new PicoError(error.code, error.message, { ...error.details, objectId: this.objectId }, error);
  }

  /** Runs a check on a byte range, and names the object in the message and details of any error. */
  checked<Result>(start: number, end: number, check: (what: string) => Result, what = this.#describe(start, end)): Result {
    try {
      return check(what);
    } catch (error) {
      return this.#throwAt(start, end, error);
    }
  }

  #describe(start: number, end: number): string {
    return `data object ${this.key}, bytes ${start} to ${end}`;
  }

  #throwAt(start: number, end: number, error: unknown): never {
    if (!isPicoError(error)) throw error;
    throw new PicoError(error.code, error.message, { ...error.details, objectKey: this.key, objectId: this.objectId, start, end }, error);
  }
}

/** Builds the error for a failed check. `what` names the bytes and `problem` says what is wrong with them. */
export function corrupt(what: string, problem: string): PicoError {
  return new PicoError("corrupt", `${what}: ${problem}`, { where: what });
}
