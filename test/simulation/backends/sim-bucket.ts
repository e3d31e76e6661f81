/**
 * The contents of the simulated bucket, shared by all processes. Each process accesses it through a `SimObjectStore`.
 *
 * Hooks let a checker catch forbidden operations: recreating a deleted key with different bytes, or deleting an object that is
 * still needed.
 */

import { checkDeleteKeys, checkListArguments, checkObjectKey, clipRange } from "../../../src/io/storage/object-key.ts";
import type { DeleteOutcome, ListPage } from "../../../src/io/storage/object-store.ts";
import { checksum64 } from "../../../src/lib/checksum.ts";
import { PicoError } from "../../../src/lib/errors.ts";
import { WALL_ORIGIN_MS } from "../world/sim-clock.ts";
import type { World } from "../world/world.ts";
import { LateCreates } from "./late-creates.ts";
import { TemporaryFiles } from "./temporary-files.ts";

interface StoredObject {
  readonly bytes: Uint8Array;
  readonly modifiedMs: number;
}

export class SimBucket {
  readonly #objects = new Map<string, StoredObject>();
  /** Checksums of every key ever created. */
  readonly #created = new Map<string, bigint>();
  #sortedKeys: readonly string[] | null = null;
  /** While true, creates fail for lack of space. */
  isFull = false;
  refusesDeletes = false;
  readonly lateCreates: LateCreates;
  readonly temporaryFiles: TemporaryFiles;
  /** Set by a `SimVolume`. */
  freeBytes = (): number => Number.POSITIVE_INFINITY;
  /** Called after a key is created. */
  onCreate: (key: string, bytes: Uint8Array) => void = () => {};
  /** Called when a create finds that the key already exists. */
  onExists: (key: string, bytes: Uint8Array, stored: Uint8Array) => void = () => {};
  /** If set, creates under this prefix are rejected. */
  rejectedPrefix: string | null = null;
  /** Called before a key is deleted. Fails the run if the delete is not allowed. */
  onDelete: (key: string, bytes: Uint8Array) => void = () => {};

  /** Called when a deleted key is created again with different bytes. */
  onReuse: (key: string, bytes: Uint8Array) => void = () => {};

  constructor(private readonly world: World) {
    this.lateCreates = new LateCreates(world);
    this.temporaryFiles = new TemporaryFiles(world);
  }

  keys(): readonly string[] {
    this.#sortedKeys ??= [...this.#objects.keys()].sort();
    return this.#sortedKeys;
  }

  /** The stored bytes, for checkers: not a copy. */
  peek(key: string): Uint8Array | null {
    return this.#objects.get(key)?.bytes ?? null;
  }

  hasSpaceFor(sizeBytes: number): boolean {
    return !this.isFull && sizeBytes <= this.freeBytes();
  }

  isRejected(key: string): boolean {
    return this.rejectedPrefix !== null && key.startsWith(this.rejectedPrefix);
  }

  create(key: string, bytes: Uint8Array, isLate = false): "created" | "exists" {
    checkObjectKey("create", key);
    if (!this.hasSpaceFor(bytes.length)) {
      this.world.trace.count("fault store full");
      throw new PicoError("storage_full", `store: no space for ${key}`);
    }
    if (this.isRejected(key)) {
      throw new PicoError("storage_failed", `store: ${key} is rejected`);
    }
    const stored = this.#objects.get(key);
    if (stored !== undefined) {
      this.onExists(key, bytes, stored.bytes);
      return "exists";
    }
    const checksum = checksum64(bytes);
    const before = this.#created.get(key);
    if (before !== undefined && before !== checksum) this.onReuse(key, bytes);
    // A delayed request arrived after its caller had timed out and the key had been deleted.
    if (before !== undefined) this.world.trace.count(`fault store ${key.split("/")[1]} created late, after its delete`);
    this.#created.set(key, checksum);
    this.lateCreates.noteCreate(key, isLate);
    this.#objects.set(key, { bytes: bytes.slice(), modifiedMs: Math.floor(WALL_ORIGIN_MS + this.world.nowMs) });
    this.#sortedKeys = null;
    this.onCreate(key, bytes);
    return "created";
  }

  read(key: string, range: { readonly start: number; readonly end: number } | undefined): Uint8Array | null {
    checkObjectKey("read", key);
    const object = this.#objects.get(key);
    if (object === undefined) return null;
    const { start, end } = clipRange(range, object.bytes.length);
    return object.bytes.slice(start, end);
  }

  size(key: string): number | null {
    checkObjectKey("size", key);
    return this.#objects.get(key)?.bytes.length ?? null;
  }

  list(prefix: string, after: string | null, limit: number): ListPage {
    checkListArguments(prefix, limit);
    const matching = this.keys().filter((key) => key.startsWith(prefix) && (after === null || key > after));
    const keys = matching.slice(0, limit);
    const objects = keys.map((key) => {
      const object = this.#objects.get(key);
      return { key, sizeBytes: object?.bytes.length ?? 0, modifiedMs: object?.modifiedMs ?? 0 };
    });
    return { objects, next: matching.length > limit ? (keys[keys.length - 1] ?? null) : null };
  }

  /** Deletes everything under a prefix without calling the hooks. */
  wipe(prefix: string): void {
    for (const key of this.keys()) if (key.startsWith(prefix)) this.#objects.delete(key);
    // Forget the checksums too, because a dead process's requests may arrive after the wipe.
    for (const key of [...this.#created.keys()]) if (key.startsWith(prefix)) this.#created.delete(key);
    this.#sortedKeys = null;
  }

  /** Deletes the keys, except those for which `isRejected` returns true. */
  delete(keys: readonly string[], isRejected: (key: string) => boolean): readonly DeleteOutcome[] {
    checkDeleteKeys(keys);
    return keys.map((key): DeleteOutcome => {
      if (this.refusesDeletes) return { key, deleted: false, code: "AccessDenied", message: "the policy allows no deletes" };
      if (isRejected(key)) {
        this.world.trace.count("fault store delete rejected");
        return { key, deleted: false, code: "SlowDown", message: "reduce your request rate" };
      }
      this.lateCreates.noteDelete(key);
      const object = this.#objects.get(key);
      if (object !== undefined) {
        this.onDelete(key, object.bytes);
        this.#objects.delete(key);
        this.#sortedKeys = null;
      }
      return { key, deleted: true };
    });
  }
}
