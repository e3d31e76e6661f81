/** The `ObjectStore` of one process. Each call reaches the simulated bucket through a `ServiceLink`. */

import { verifiedChunks } from "../../../src/io/storage/chunks.ts";
import type { DeleteOutcome, Digest, ListPage, ObjectStore, StoredDigest } from "../../../src/io/storage/object-store.ts";
import { concatBytes } from "../../../src/lib/bytes.ts";
import { readInto } from "../../support/read-into.ts";
import type { ServiceLink } from "./service-link.ts";
import type { SimBucket } from "./sim-bucket.ts";

/** Probability that a single key in a batch delete fails while faults are on. */
const DELETE_REJECTED_CHANCE = 0.05;
/** Probability and maximum delay of a duplicate create, like an earlier attempt from a client that retries. */
const DUPLICATE_CREATE_CHANCE = 0.03;
const DUPLICATE_CREATE_MS_MAX = 240_000;
/** Probability that a list page is shorter than requested, as happens with real stores. */
const SHORT_PAGE_CHANCE = 0.3;

export class SimObjectStore implements ObjectStore {
  readonly description = "sim://bucket";
  /** It stands for a directory too. Only readers that have a loan notice a difference. */
  readonly isLocal = true;

  constructor(
    private readonly bucket: SimBucket,
    private readonly link: ServiceLink,
  ) {}

  create(key: string, bytes: Uint8Array): Promise<"created" | "exists"> {
    // Copy the bytes, because the caller may reuse its buffer after a response or a timeout.
    const sent = bytes.slice();
    this.#repeatLater(key, sent);
    return this.bucket.temporaryFiles.during(this.link.process, key, sent, () =>
      this.link.call(`create ${key}`, "write", (isLate) => this.bucket.create(key, sent, isLate)),
    );
  }

  async createStreamed(key: string, chunks: AsyncIterable<Uint8Array>, digest: Digest): Promise<"created" | "exists"> {
    return this.create(key, concatBytes(await Array.fromAsync(verifiedChunks(chunks, digest))));
  }

  async digest(key: string): Promise<StoredDigest | null> {
    const sizeBytes = await this.size(key);
    return sizeBytes === null ? null : { sizeBytes, sha256: null };
  }

  read(key: string, range?: { readonly start: number; readonly end: number }, into?: Uint8Array): Promise<Uint8Array | null> {
    return this.link.call(`read ${key}`, "read", () => readInto(this.bucket.read(key, range), into));
  }

  size(key: string): Promise<number | null> {
    return this.link.call(`size ${key}`, "read", () => this.bucket.size(key));
  }

  list(prefix: string, options: { readonly after: string | null; readonly limit: number }): Promise<ListPage> {
    return this.link.call(`list ${prefix}`, "read", () => {
      const { prng, world } = this.link.service;
      const isShort = world.faultsOn && options.limit > 1 && prng.chance(SHORT_PAGE_CHANCE);
      return this.bucket.list(prefix, options.after, isShort ? prng.between(1, options.limit) : options.limit);
    });
  }

  delete(keys: readonly string[]): Promise<readonly DeleteOutcome[]> {
    const sent = [...keys];
    return this.link.call(`delete ${sent.length} keys`, "write", () => {
      const { prng, world } = this.link.service;
      return this.bucket.delete(sent, () => world.faultsOn && prng.chance(DELETE_REJECTED_CHANCE));
    });
  }

  removeAbandoned(): Promise<boolean> {
    return this.bucket.temporaryFiles.removeThrough(this.link);
  }

  #repeatLater(key: string, sent: Uint8Array): void {
    const { prng, world } = this.link.service;
    if (!world.faultsOn || !prng.chance(DUPLICATE_CREATE_CHANCE)) return;
    world.scheduler.schedule(prng.fraction() * DUPLICATE_CREATE_MS_MAX, `create ${key} arrives again`, () => {
      if (!this.bucket.hasSpaceFor(sent.length) || this.bucket.isRejected(key) || this.bucket.create(key, sent, true) === "exists") return;
      world.trace.count("fault store duplicate create");
    });
  }

  async close(): Promise<void> {
    this.link.close();
  }
}
