/**
 * Runs full garbage collections earlier than the runtime would. JavaScriptCore lets the heap double between two of them, which
 * wastes hundreds of MiB on a node with many streams, and runs none on a node that has stopped allocating.
 *
 * Known limit: the runtime offers only a blocking full collection. It takes 100 to 300 ms per million streams.
 */
import { gcAndSweep } from "bun:jsc";
import type { Clock, Timer } from "../lib/clock.ts";
import { MIB } from "../lib/limits.ts";

const CHECK_INTERVAL_MS = 1000;
/** Below this size, growth is left to the runtime, whose own collections are mostly concurrent. */
export const HEAP_BYTES_MIN = 448 * MIB;
/** Above this live size, a blocking collection would take too long. */
export const LIVE_BYTES_MAX = 1024 * MIB;
/** How much the heap may grow beyond its live size. */
const GROWTH_SHARE_MAX = 1 / 4;
/** A collection is worthwhile once the caches have halved, if that released this much and `RELEASED_SHARE_MIN` of the heap. */
const RELEASED_BYTES_MIN = 2 * MIB;
const RELEASED_SHARE_MIN = 1 / 32;
/** Collections take at most this share of the time. */
const PAUSED_SHARE_MAX = 1 / 30;

/** The runtime's heap, including the buffers that it refers to. */
export interface Heap {
  /** The size after the last collection of any kind. */
  usedBytes(): number;
  /** Runs a full collection. */
  collect(): void;
}

export const systemHeap: Heap = {
  usedBytes: () => process.memoryUsage().heapUsed,
  collect: () => void gcAndSweep(),
};

export class HeapTrimmer {
  /** The smallest size of the heap since the last collection. */
  #liveBytes = 0;
  /** The largest size of the caches since the last collection. */
  #cachedBytesMax = 0;
  #notBeforeMs = 0;
  #timer: Timer | null = null;

  constructor(
    private readonly clock: Clock,
    private readonly heap: Heap,
    /** Estimates the memory of caches that shrink when they are idle. */
    private readonly cachedBytes: () => number,
  ) {}

  start(): void {
    this.#timer = this.clock.schedule(CHECK_INTERVAL_MS, () => this.#check(), "poll");
  }

  stop(): void {
    this.#timer?.cancel();
  }

  #check(): void {
    this.start();
    const usedBytes = this.heap.usedBytes();
    const cachedBytes = this.cachedBytes();
    this.#liveBytes = Math.min(this.#liveBytes, usedBytes);
    this.#cachedBytesMax = Math.max(this.#cachedBytesMax, cachedBytes);
    const hasGrown = usedBytes >= Math.max(HEAP_BYTES_MIN, this.#liveBytes * (1 + GROWTH_SHARE_MAX));
    const hasShrunk = this.#cachedBytesMax - cachedBytes >= Math.max(cachedBytes, RELEASED_BYTES_MIN, usedBytes * RELEASED_SHARE_MIN);
    const startedMs = this.clock.monotonicMs();
    if (!(hasGrown || hasShrunk) || this.#liveBytes > LIVE_BYTES_MAX || startedMs < this.#notBeforeMs) return;
    this.heap.collect();
    this.#liveBytes = this.heap.usedBytes();
    this.#cachedBytesMax = cachedBytes;
    this.#notBeforeMs = startedMs + (this.clock.monotonicMs() - startedMs) / PAUSED_SHARE_MAX;
  }
}
