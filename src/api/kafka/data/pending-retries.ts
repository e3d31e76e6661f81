/**
 * Keeps batches without sequence numbers in order after a temporary rejection. The next batch for that partition on that connection
 * may be the retry, or a later batch that was already on its way.
 *
 * The retry is recognized only if one batch was rejected and comes again unchanged. Otherwise the connection must be closed. The client
 * then sends everything that is not acknowledged again, oldest first.
 */
import type { Clock } from "../../../lib/clock.ts";
import { LruMap } from "../../../lib/collections/lru-map.ts";
import { peekChecksum } from "../records/produce-batch.ts";

const ENTRIES_MAX = 100_000;
/** By default, no client waits longer for the response to a batch that it has sent. */
const REMEMBERED_MS = 5 * 60_000;

interface Rejection {
  /** Null if several batches were rejected. */
  readonly checksum: number | null;
  readonly atMs: number;
}

export class PendingRetries {
  readonly #rejections = new LruMap<string, Rejection>(ENTRIES_MAX);

  constructor(private readonly clock: Pick<Clock, "monotonicMs">) {}

  noteRejected(connectionNumber: number, streamId: number, batch: Uint8Array | null): void {
    const checksum = this.mayOvertake(connectionNumber, streamId, batch) ? null : peekChecksum(batch);
    this.#rejections.set(keyOf(connectionNumber, streamId), { checksum, atMs: this.clock.monotonicMs() });
  }

  mayOvertake(connectionNumber: number, streamId: number, batch: Uint8Array | null): boolean {
    const found = this.#rejections.get(keyOf(connectionNumber, streamId));
    return found !== undefined && found.checksum !== peekChecksum(batch) && this.clock.monotonicMs() - found.atMs < REMEMBERED_MS;
  }

  /** Returns false if the batch may overtake a rejected one. Otherwise the partition has no pending retry from now on. */
  admit(connectionNumber: number, streamId: number, batch: Uint8Array | null): boolean {
    if (this.#rejections.size === 0) return true;
    if (this.mayOvertake(connectionNumber, streamId, batch)) return false;
    this.#rejections.delete(keyOf(connectionNumber, streamId));
    return true;
  }
}

function keyOf(connectionNumber: number, streamId: number): string {
  return `${connectionNumber}/${streamId}`;
}
