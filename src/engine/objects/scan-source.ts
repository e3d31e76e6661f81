/**
 * A committed data object that is read in order, past the block cache, and whose bytes are checked by whoever reads them.
 *
 * Errors: `corrupt` and `incompatible` name the object's key and the bytes, with fact `objectId`, those of the store
 * come as they are; an object that is not in the store is a `MissingObject`.
 */
import { assert } from "../../lib/assert.ts";
import { isPicoError, PicoError } from "../../lib/errors.ts";
import { type ObjectEntry, objectKey } from "../../metadata/state/entries.ts";
import type { ObjectStore } from "../../storage/object-store.ts";

export interface ScanComponents {
  readonly store: ObjectStore;
  readonly clusterId: string;
  /** Wraps each wait for the store. */
  readonly idle: <Result>(wait: Promise<Result>) => Promise<Result>;
  /** Told how many bytes came. */
  readonly onRead: (bytes: number) => void;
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

export class ScannedObject {
  readonly objectId: number;
  readonly key: string;
  readonly sizeBytes: number;

  constructor(
    readonly components: ScanComponents,
    entry: ObjectEntry,
  ) {
    assert(entry.summary !== null, "only committed objects are scanned");
    this.objectId = entry.objectId;
    this.key = objectKey(components.clusterId, entry);
    this.sizeBytes = entry.summary.sizeBytes;
  }

  async read(start: number, end: number): Promise<Uint8Array> {
    const { store, idle, onRead } = this.components;
    const bytes = await idle(store.read(this.key, { start, end }).catch((error) => this.#named(error)));
    if (bytes === null) throw new MissingObject(this.objectId, this.key);
    onRead(bytes.length);
    return this.checked(start, end, (what) => {
      if (bytes.length === end - start) return bytes;
      throw corrupt(what, `the store has only ${bytes.length} of these bytes`);
    });
  }

  /** A store may refuse one object for ever, and serve the others. */
  #named(error: unknown): never {
    if (!isPicoError(error, "storage_failed")) throw error;
    throw new PicoError(error.code, error.message, { ...error.facts, objectId: this.objectId }, error);
  }

  /** Runs a check of bytes; its error then names the object, also as a fact. */
  checked<Result>(start: number, end: number, check: (what: string) => Result): Result {
    try {
      return check(`data object ${this.key}, bytes ${start} to ${end}`);
    } catch (error) {
      if (!isPicoError(error)) throw error;
      throw new PicoError(error.code, error.message, { ...error.facts, objectKey: this.key, objectId: this.objectId, start, end }, error);
    }
  }
}

/** What a check throws: `what` names the bytes, and `fact` what is wrong with them. */
export function corrupt(what: string, fact: string): PicoError {
  return new PicoError("corrupt", `${what}: ${fact}`, { where: what });
}
