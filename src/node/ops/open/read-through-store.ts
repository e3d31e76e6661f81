/**
 * The object store of a node that serves a backup. It reads the generation's objects from the backup, and keeps all others in memory.
 *
 * Invariant: the backup is only read. Deleting one of its objects merely hides it from this store.
 */
import type { DeleteOutcome, Digest, ListedObject, ListPage, ObjectStore, StoredDigest } from "../../../io/storage/object-store.ts";
import { PicoError } from "../../../lib/errors.ts";
import { formatMoment } from "../backup/core/report.ts";

/** The data objects and payloads of one generation, under the keys that a node uses. */
export interface BackupObjects extends Pick<ObjectStore, "description" | "read"> {
  readonly atMs: number;
  readonly sizes: ReadonlyMap<string, number>;
  /** What the operator can do if an object is gone. */
  readonly remedy: string;
}

/** It has no presigner, so payloads pass through the node, and clients get no URL of the backup. */
export class ReadThroughStore implements ObjectStore {
  readonly description: string;
  readonly #sizes: Map<string, number>;
  readonly #sortedKeys: readonly string[];

  constructor(
    private readonly backup: BackupObjects,
    private readonly own: ObjectStore,
  ) {
    this.description = `the backup in ${backup.description}`;
    this.#sizes = new Map(backup.sizes);
    this.#sortedKeys = [...backup.sizes.keys()].sort();
  }

  async create(key: string, bytes: Uint8Array): Promise<"created" | "exists"> {
    return this.#sizes.has(key) ? "exists" : this.own.create(key, bytes);
  }

  async createStreamed(key: string, chunks: AsyncIterable<Uint8Array>, digest: Digest): Promise<"created" | "exists"> {
    return this.#sizes.has(key) ? "exists" : this.own.createStreamed(key, chunks, digest);
  }

  /** Throws `corrupt` if the backup no longer has the object. A node would blame its own store, and name no remedy. */
  async read(key: string, range?: { readonly start: number; readonly end: number }): Promise<Uint8Array | null> {
    if (!this.#sizes.has(key)) return this.own.read(key, range);
    const bytes = await this.backup.read(key, range);
    if (bytes !== null) return bytes;
    const { description, atMs, remedy } = this.backup;
    throw new PicoError("corrupt", `${description} no longer has ${key}, which the backup of ${formatMoment(atMs)} needs; ${remedy}`, {
      where: key,
    });
  }

  async size(key: string): Promise<number | null> {
    return this.#sizes.get(key) ?? this.own.size(key);
  }

  async digest(key: string): Promise<StoredDigest | null> {
    const sizeBytes = this.#sizes.get(key);
    return sizeBytes === undefined ? this.own.digest(key) : { sizeBytes, sha256: null };
  }

  async list(prefix: string, { after, limit }: { readonly after: string | null; readonly limit: number }): Promise<ListPage> {
    const ownPage = await this.own.list(prefix, { after, limit });
    const stored: ListedObject[] = [];
    for (const key of this.#sortedKeys) {
      if (stored.length > limit) break;
      const sizeBytes = key.startsWith(prefix) && key > (after ?? "") ? this.#sizes.get(key) : undefined;
      if (sizeBytes !== undefined) stored.push({ key, sizeBytes, modifiedMs: this.backup.atMs });
    }
    const merged = [...stored, ...ownPage.objects].sort((left, right) => (left.key < right.key ? -1 : 1));
    const objects = merged.slice(0, limit);
    const hasMore = merged.length > limit || ownPage.next !== null;
    return { objects, next: hasMore ? (objects.at(-1)?.key ?? null) : null };
  }

  async delete(keys: readonly string[]): Promise<readonly DeleteOutcome[]> {
    const outcomes = await this.own.delete(keys);
    for (const key of keys) this.#sizes.delete(key);
    return outcomes;
  }

  close(): Promise<void> {
    return this.own.close();
  }
}
