/**
 * How long a write is given for its bytes. Nothing tells how much of it has gone out, so a way to the store that is slower than a
 * megabyte a second is found out by writes that run out of time: each doubles what the next ones get. One that needs less than half of
 * its time halves it again.
 */
import { MIB, OBJECT_CREATE_MS_MAX } from "../../../lib/limits.ts";
import { transferMs } from "../../../lib/transfer-time.ts";
import { S3_CALL_TIMEOUT_MS } from "./limits.ts";

/** From this size on a write that runs out of time says that the way is slow. Writes are given at most so many times that for their bytes. */
const S3_SLOW_WRITE_BYTES_MIN = MIB;
const S3_WRITE_PATIENCE_MAX = 16;

export class WriteTimes {
  /** How many times as long as at first. */
  #patience = 1;

  bytesMs(bytes: number): number {
    const firstMs = transferMs(bytes);
    // A create, with the question whose object it is and the reading back, is over before the object expires.
    const limitMs = OBJECT_CREATE_MS_MAX - 3 * S3_CALL_TIMEOUT_MS - firstMs;
    return Math.max(firstMs, Math.min(firstMs * this.#patience, limitMs));
  }

  /** A write that was given `bytesMs` ran out of time. Many that were given the same say it once. */
  noteLate(bytes: number, bytesMs: number): void {
    // A small one waited for something else.
    if (bytes < S3_SLOW_WRITE_BYTES_MIN) return;
    this.#patience = Math.max(this.#patience, Math.min((2 * bytesMs) / transferMs(bytes), S3_WRITE_PATIENCE_MAX));
  }

  noteDone(bytes: number, bytesMs: number, tookMs: number): void {
    if (tookMs * 2 < bytesMs) this.#patience = Math.min(this.#patience, Math.max(1, bytesMs / 2 / transferMs(bytes)));
  }
}
