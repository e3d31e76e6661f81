/**
 * The next batches of consumers that are catching up. The Java consumer sends its next fetch only once it has processed the last
 * response, so the node reads and encodes meanwhile. Only compaction changes what an offset holds, so a compacted stream
 * goes by its generation instead of its id.
 */
import type { Clock, Timer } from "../../../lib/clock.ts";

/** A consumer that takes longer is slow enough that encoding does not hold it up. */
export const PREPARED_MS_MAX = 2000;

interface Entry<Batches> {
  readonly batch: Promise<Batches | null>;
  readonly bytes: number;
  readonly expiry: Timer;
}

export class PreparedBatches<Batches> {
  readonly #entries = new Map<string, Entry<Batches>>();
  #bytes = 0;

  constructor(
    private readonly clock: Clock,
    /** For all consumers together. Beyond it, batches are encoded when they are fetched. */
    private readonly bytesMax: number,
  ) {}

  /** Calls `encode` unless the batch exists or there is no room. It never rejects, and returns at most `bytes` bytes or null. */
  prepare(streamId: number, offset: number, bytes: number, encode: () => Promise<Batches | null>): void {
    const key = keyOf(streamId, offset);
    if (this.#entries.has(key) || this.#bytes + bytes > this.bytesMax) return;
    const batch = encode();
    // The bytes stay counted for as long as they are being read.
    const expiry = this.clock.schedule(PREPARED_MS_MAX, () => void batch.then(() => this.remove(streamId, offset, batch)));
    this.#bytes += bytes;
    this.#entries.set(key, { batch, bytes, expiry });
  }

  find(streamId: number, offset: number): Promise<Batches | null> | undefined {
    return this.#entries.get(keyOf(streamId, offset))?.batch;
  }

  /** Removes what `find` has returned. Several consumers may have awaited it, and only one of them gets true. */
  remove(streamId: number, offset: number, found: Promise<Batches | null>): boolean {
    const key = keyOf(streamId, offset);
    const entry = this.#entries.get(key);
    if (entry?.batch !== found) return false;
    entry.expiry.cancel();
    this.#bytes -= entry.bytes;
    this.#entries.delete(key);
    return true;
  }
}

function keyOf(streamId: number, offset: number): string {
  return `${streamId}:${offset}`;
}
