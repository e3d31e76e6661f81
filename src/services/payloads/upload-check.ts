/** Compares an uploaded payload with its ticket. */

import { checkDigest, hashChunks, readChunks } from "../../io/storage/chunks.ts";
import type { ObjectStore } from "../../io/storage/object-store.ts";
import { Semaphore } from "../../lib/async/semaphore.ts";
import { PicoError, unavailable } from "../../lib/errors.ts";
import type { Ticket } from "./ticket.ts";

/** Payloads that a node reads and hashes at a time. */
const CONCURRENT_HASHES_MAX = 8;

export class UploadCheck {
  /** Bytes that were read because the store reported no checksum. */
  hashedBytes = 0;
  readonly #hashes = new Semaphore(CONCURRENT_HASHES_MAX);

  constructor(private readonly store: ObjectStore) {}

  /** Throws `payload_missing` or `payload_mismatch`, the store's errors, and `unavailable` once `signal` aborts. */
  async run(key: string, ticket: Ticket, signal: AbortSignal): Promise<void> {
    if (!ticket.isDirect) return checkDigest({ sizeBytes: required(await this.store.size(key)), sha256: null }, ticket);
    const found = required(await this.store.digest(key));
    checkDigest(found, ticket);
    if (found.sha256 !== null) return;
    if (!(await this.#hashes.acquire(signal))) throw cancelled();
    try {
      checkDigest({ ...found, sha256: await hashChunks(this.#read(key, found.sizeBytes, signal)) }, ticket);
    } finally {
      this.#hashes.release();
    }
  }

  async *#read(key: string, sizeBytes: number, signal: AbortSignal): AsyncGenerator<Uint8Array> {
    for await (const chunk of readChunks(this.store, key, { start: 0, end: sizeBytes })) {
      if (signal.aborted) throw cancelled();
      this.hashedBytes += chunk.length;
      yield chunk;
    }
  }
}

function required<T>(found: T | null): T {
  if (found !== null) return found;
  throw new PicoError("payload_missing", "the payload is not in the store; upload it to the URL of its reservation, then append again");
}

function cancelled(): PicoError {
  return unavailable("the check of the payload was cancelled");
}
