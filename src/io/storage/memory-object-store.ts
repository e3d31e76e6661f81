/** An in-memory object store for tests, simulations and servers that need no persistence. Bytes are copied on both write and read. */

import { concatBytes } from "../../lib/bytes.ts";
import type { Clock } from "../../lib/clock.ts";
import { SortedMap } from "../../lib/collections/sorted-map.ts";
import { PicoError } from "../../lib/errors.ts";
import { verifiedChunks } from "./chunks.ts";
import { checkDeleteKeys, checkListArguments, checkObjectKey, clipRange, type KeyRule } from "./object-key.ts";
import type { DeleteOutcome, Digest, ListedObject, ListPage, ObjectStore, StoredDigest } from "./object-store.ts";

interface StoredObject {
  readonly bytes: Uint8Array;
  readonly modifiedMs: number;
}

export class MemoryObjectStore implements ObjectStore {
  readonly description = "memory:";
  readonly #clock: Clock;
  readonly #objects = new SortedMap<string, StoredObject>(undefined, compareKeys);
  #isClosed = false;

  constructor(
    clock: Clock,
    private readonly keyRule: KeyRule = "object",
  ) {
    this.#clock = clock;
  }

  async create(key: string, bytes: Uint8Array): Promise<"created" | "exists"> {
    this.#checkOpen("create");
    checkObjectKey("create", key, this.keyRule);
    if (this.#objects.has(key)) return "exists";
    this.#objects.set(key, { bytes: Uint8Array.from(bytes), modifiedMs: this.#clock.nowMs() });
    return "created";
  }

  async replace(key: string, bytes: Uint8Array): Promise<void> {
    this.#checkOpen("create");
    this.#objects.delete(key);
    await this.create(key, bytes);
  }

  async createStreamed(key: string, chunks: AsyncIterable<Uint8Array>, digest: Digest): Promise<"created" | "exists"> {
    this.#checkOpen("create");
    checkObjectKey("create", key, this.keyRule);
    return this.create(key, concatBytes(await Array.fromAsync(verifiedChunks(chunks, digest))));
  }

  async read(key: string, range?: { readonly start: number; readonly end: number }): Promise<Uint8Array | null> {
    this.#checkOpen("read");
    checkObjectKey("read", key, this.keyRule);
    const stored = this.#objects.get(key);
    if (stored === undefined) return null;
    const { start, end } = clipRange(range, stored.bytes.length);
    return stored.bytes.slice(start, end);
  }

  async size(key: string): Promise<number | null> {
    this.#checkOpen("size");
    checkObjectKey("size", key, this.keyRule);
    return this.#objects.get(key)?.bytes.length ?? null;
  }

  async digest(key: string): Promise<StoredDigest | null> {
    const sizeBytes = await this.size(key);
    return sizeBytes === null ? null : { sizeBytes, sha256: null };
  }

  async list(prefix: string, options: { readonly after: string | null; readonly limit: number }): Promise<ListPage> {
    this.#checkOpen("list");
    checkListArguments(prefix, options.limit, this.keyRule);
    const { after, limit } = options;
    const objects: ListedObject[] = [];
    const from = after !== null && after > prefix ? after : prefix;
    for (const [key, stored] of this.#objects.entries(from)) {
      if (!key.startsWith(prefix)) break;
      if (after !== null && key <= after) continue;
      if (objects.length === limit) return { objects, next: objects.at(-1)?.key ?? null };
      objects.push({ key, sizeBytes: stored.bytes.length, modifiedMs: stored.modifiedMs });
    }
    return { objects, next: null };
  }

  async delete(keys: readonly string[]): Promise<readonly DeleteOutcome[]> {
    this.#checkOpen("delete");
    checkDeleteKeys(keys, this.keyRule);
    for (const key of keys) this.#objects.delete(key);
    return keys.map((key) => ({ key, deleted: true }));
  }

  async close(): Promise<void> {
    this.#isClosed = true;
  }

  #checkOpen(operation: string): void {
    if (this.#isClosed) throw new PicoError("storage_failed", `${operation} rejected: the store is closed`, { operation });
  }
}

function compareKeys(left: string, right: string): number {
  return left < right ? -1 : left > right ? 1 : 0;
}
