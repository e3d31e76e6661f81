/**
 * Keeps dead buffers from piling up. The garbage collector runs when the heap has about doubled, and the caches count as heap.
 * So under a heavy load it alone would let a node grow to several times what it uses, and would then return that memory to the
 * system, to be paged in again.
 */
import { fullGC } from "bun:jsc";
import type { Clock } from "./clock.ts";
import { KIB, MIB } from "./limits.ts";

/** Freeing a smaller buffer costs more than it saves. */
const FREED_BYTES_MIN = 8 * KIB;
const COLLECT_AFTER_BYTES_MIN = 48 * MIB;
/** A collection pauses the node for longer if it has many streams. This keeps the pauses to a quarter of a millisecond per MiB. */
const COLLECT_AFTER_BYTES_PER_PAUSE_MS = 4 * MIB;
/** After a longer pause, collections are left to the runtime. Pauses grow with the heap, and must never approach the failover timeout. */
const PAUSE_MS_MAX = 1000;

/**
 * Frees the buffer now, so that the next allocation reuses its pages. All views of it become empty: the caller must know that
 * none is in use. Does nothing if `bytes` is small or is only a part of its buffer.
 */
export function freeBuffer(bytes: Uint8Array): void {
  if (bytes.length < FREED_BYTES_MIN) return;
  const { buffer } = bytes;
  if (buffer instanceof ArrayBuffer && buffer.byteLength === bytes.length) buffer.transfer(0);
}

/** Collects garbage in step with the data that passes through the node, for the buffers that `freeBuffer` cannot reach. */
export class GarbagePacer {
  #bytesLeft = COLLECT_AFTER_BYTES_MIN;

  constructor(
    private readonly clock: Pick<Clock, "monotonicMs">,
    private readonly collect: () => void = fullGC,
  ) {}

  /** Counts data that has passed through buffers of its own. */
  note(bytes: number): void {
    this.#bytesLeft -= bytes;
    if (this.#bytesLeft > 0) return;
    const startedMs = this.clock.monotonicMs();
    this.collect();
    const pauseMs = this.clock.monotonicMs() - startedMs;
    const dueBytes = Math.max(COLLECT_AFTER_BYTES_MIN, pauseMs * COLLECT_AFTER_BYTES_PER_PAUSE_MS);
    this.#bytesLeft = pauseMs > PAUSE_MS_MAX ? Number.POSITIVE_INFINITY : dueBytes;
  }
}
