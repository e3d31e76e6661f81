/**
 * Runs full garbage collections earlier than the runtime would. JavaScriptCore lets the heap double between two of them, and the
 * caches count as heap. Left alone, a busy node would grow to several times what it uses, and an idle one would never shrink.
 *
 * A collection is due when enough data has passed through the node or is known to be garbage, when a large heap has grown, or when the
 * caches have shrunk. `memory-guard.ts` adds those that a process needs to stay within a limit.
 *
 * Known limit: the runtime offers only a blocking full collection. It takes 100 to 300 ms per million streams.
 */

import { fullGC, gcAndSweep } from "bun:jsc";
import type { Clock, Timer } from "../../lib/clock.ts";
import { MIB } from "../../lib/units.ts";
import type { MemoryGuard } from "./memory-guard.ts";

const TRAFFIC_BYTES_MIN = 48 * MIB;
/** A collection pauses the node for longer if it has many streams. This keeps the pauses to a quarter of a millisecond per MiB. */
const TRAFFIC_BYTES_PER_PAUSE_MS = 4 * MIB;
/** Known garbage is limited to this, or to a share of the live size if that is more, however long a busy machine makes the pauses. */
const GARBAGE_BYTES_MIN = 128 * MIB;
const GARBAGE_SHARE_MAX = 1 / 2;
/** After a longer pause, traffic starts no collection. Pauses grow with the heap, and must never approach the failover timeout. */
const PAUSE_MS_MAX = 1000;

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
/** The regular check waits after any collection, so that its own take at most this share of the time. */
const PAUSED_SHARE_MAX = 1 / 30;

/** The runtime's heap, including the buffers that it refers to. */
export interface Heap {
  /** The size after the last collection of any kind. */
  usedBytes(): number;
  /** Runs a full collection. Sweeping releases the dead objects at once, instead of as memory is needed. */
  collect(sweeps: boolean): void;
}

export const systemHeap: Heap = {
  usedBytes: () => process.memoryUsage().heapUsed,
  collect: (sweeps) => void (sweeps ? gcAndSweep() : fullGC()),
};

/** What the components that move data need of the governor. */
export type TrafficMeter = Pick<MemoryGovernor, "noteTraffic">;
/** What the components that drop large buffers need of it. */
export type GarbageMeter = Pick<MemoryGovernor, "noteGarbage">;

export class MemoryGovernor {
  #trafficBytesLeft = TRAFFIC_BYTES_MIN;
  #garbageBytesLeft = GARBAGE_BYTES_MIN;
  /** The smallest size of the heap since the last collection. */
  #liveBytes = 0;
  /** The largest size of the caches since the last sweep. */
  #cachedBytesMax = 0;
  #notBeforeMs = 0;
  #timer: Timer | null = null;

  constructor(
    private readonly clock: Clock,
    private readonly heap: Heap,
    /** Estimates the memory of caches that shrink when they are idle. */
    private readonly cachedBytes: () => number,
    /** Hears of all traffic and garbage. */
    private readonly guard?: Pick<MemoryGuard, "noteTraffic">,
  ) {}

  /** Starts the regular check of the heap and the caches. */
  start(): void {
    this.#timer = this.clock.schedule(CHECK_INTERVAL_MS, () => this.#check(), "poll");
  }

  stop(): void {
    this.#timer?.cancel();
  }

  /** Counts data that has passed through buffers of its own, which `freeBuffer` cannot reach. */
  noteTraffic(bytes: number): void {
    this.guard?.noteTraffic(bytes);
    this.#trafficBytesLeft -= bytes;
    if (this.#trafficBytesLeft <= 0) this.#collect(false);
  }

  /** Like `noteTraffic`, for buffers that have just been dropped, and that only a full collection is sure to free. */
  noteGarbage(bytes: number): void {
    this.#garbageBytesLeft -= bytes;
    if (this.#garbageBytesLeft <= 0) this.#collect(false);
    else this.noteTraffic(bytes);
  }

  #check(): void {
    this.start();
    const usedBytes = this.heap.usedBytes();
    const cachedBytes = this.cachedBytes();
    this.#liveBytes = Math.min(this.#liveBytes, usedBytes);
    this.#cachedBytesMax = Math.max(this.#cachedBytesMax, cachedBytes);
    const hasGrown = usedBytes >= Math.max(HEAP_BYTES_MIN, this.#liveBytes * (1 + GROWTH_SHARE_MAX));
    const hasShrunk = this.#cachedBytesMax - cachedBytes >= Math.max(cachedBytes, RELEASED_BYTES_MIN, usedBytes * RELEASED_SHARE_MIN);
    if (!(hasGrown || hasShrunk) || this.#liveBytes > LIVE_BYTES_MAX || this.clock.monotonicMs() < this.#notBeforeMs) return;
    this.#collect(true);
    this.#cachedBytesMax = cachedBytes;
  }

  #collect(sweeps: boolean): void {
    const startedMs = this.clock.monotonicMs();
    this.heap.collect(sweeps);
    const pauseMs = this.clock.monotonicMs() - startedMs;
    this.#liveBytes = this.heap.usedBytes();
    this.#notBeforeMs = startedMs + pauseMs / PAUSED_SHARE_MAX;
    const dueBytes = Math.max(TRAFFIC_BYTES_MIN, pauseMs * TRAFFIC_BYTES_PER_PAUSE_MS);
    const garbageBytesMax = Math.max(GARBAGE_BYTES_MIN, this.#liveBytes * GARBAGE_SHARE_MAX);
    const isTooSlow = pauseMs > PAUSE_MS_MAX;
    this.#trafficBytesLeft = isTooSlow ? Number.POSITIVE_INFINITY : dueBytes;
    this.#garbageBytesLeft = isTooSlow ? Number.POSITIVE_INFINITY : garbageBytesMax;
  }
}
