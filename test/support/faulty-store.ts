/** An in-memory store that records each call, with hooks to fail calls, lose responses and hide keys. */

import { verifiedChunks } from "../../src/io/storage/chunks.ts";
import { MemoryObjectStore } from "../../src/io/storage/memory-object-store.ts";
import type { DeleteOutcome, Digest, ListPage, ObjectStore, StoredDigest } from "../../src/io/storage/object-store.ts";
import { concatBytes } from "../../src/lib/bytes.ts";
import { PicoError } from "../../src/lib/errors.ts";
import { ManualClock } from "./manual-clock.ts";
import { readInto } from "./read-into.ts";

export class FaultyStore implements ObjectStore {
  readonly description = "faulty:";
  /** `create KEY`, `read KEY`, `size KEY`, `list PREFIX`, `delete KEY,KEY`. */
  readonly calls: string[] = [];
  /** Runs before each read. */
  onRead: (key: string) => Promise<void> | void = () => {};
  /** Runs before each create, and may throw. */
  onCreate: (key: string) => Promise<void> | void = () => {};
  /** Runs before each delete, and may throw. */
  onDelete: (keys: readonly string[]) => Promise<void> | void = () => {};
  /** Runs after each create or delete has taken effect. Throw to simulate a lost response. */
  onDone: (call: "create" | "delete") => void = () => {};
  /** Runs before each page of a list, and may throw. */
  onList: (prefix: string) => Promise<void> | void = () => {};
  /** Returns the error code for a key that must not be deleted, or null to delete it. */
  refusal: (key: string) => string | null = () => null;
  /** Returns true to make an existing key appear missing to reads. */
  hides: (key: string) => boolean = () => false;
  reversesLists = false;
  isLocal = false;
  readonly inner: MemoryObjectStore;

  constructor(clock = new ManualClock()) {
    this.inner = new MemoryObjectStore(clock);
  }

  async create(key: string, bytes: Uint8Array): Promise<"created" | "exists"> {
    this.calls.push(`create ${key}`);
    await this.onCreate(key);
    const outcome = await this.inner.create(key, bytes);
    this.onDone("create");
    return outcome;
  }

  async createStreamed(key: string, chunks: AsyncIterable<Uint8Array>, digest: Digest): Promise<"created" | "exists"> {
    return this.create(key, concatBytes(await Array.fromAsync(verifiedChunks(chunks, digest))));
  }

  async digest(key: string): Promise<StoredDigest | null> {
    const sizeBytes = await this.size(key);
    return sizeBytes === null ? null : { sizeBytes, sha256: null };
  }

  async read(key: string, range?: { readonly start: number; readonly end: number }, into?: Uint8Array): Promise<Uint8Array | null> {
    this.calls.push(`read ${key}`);
    await this.onRead(key);
    return this.hides(key) ? null : readInto(await this.inner.read(key, range), into);
  }

  async size(key: string): Promise<number | null> {
    this.calls.push(`size ${key}`);
    return this.hides(key) ? null : this.inner.size(key);
  }

  async list(prefix: string, options: { readonly after: string | null; readonly limit: number }): Promise<ListPage> {
    this.calls.push(`list ${prefix}`);
    await this.onList(prefix);
    const page = await this.inner.list(prefix, options);
    return this.reversesLists ? { ...page, objects: [...page.objects].reverse() } : page;
  }

  async delete(keys: readonly string[]): Promise<readonly DeleteOutcome[]> {
    this.calls.push(`delete ${keys.join()}`);
    await this.onDelete(keys);
    const outcomes: DeleteOutcome[] = [];
    for (const key of keys) {
      const code = this.refusal(key);
      if (code === null) outcomes.push(...(await this.inner.delete([key])));
      else outcomes.push({ key, deleted: false, code, message: `${key} is refused` });
    }
    this.onDone("delete");
    return outcomes;
  }

  async close(): Promise<void> {}

  /** Returns the stored keys. */
  async keys(prefix = ""): Promise<string[]> {
    const page = await this.inner.list(prefix, { after: null, limit: 1000 });
    return page.objects.map(({ key }) => key);
  }

  /** Returns the names of the operations called so far, without their keys, and clears the record. */
  takeCalls(): string[] {
    return this.calls.splice(0).map((call) => call.split(" ")[0] ?? "");
  }
}

export function lostAnswer(): PicoError {
  return new PicoError("unknown_outcome", "the response was lost");
}

export function failure(): PicoError {
  return new PicoError("storage_failed", "the store is away");
}
