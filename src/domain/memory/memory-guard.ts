/**
 * Keeps garbage from taking a process to its memory limit. The budgets bound only what is in use, while the runtime frees dropped
 * buffers late, and returns their pages to the system later still. So when the resident memory nears the limit, the guard runs a full
 * collection and returns the pages.
 *
 * What is left after a collection gives the node's level (`memory-level.ts`). The guard checks more often as the limit comes closer.
 */
import type { Clock, Timer } from "../../lib/clock.ts";
import { MIB } from "../../lib/units.ts";
import { type MemoryLevel, type MemoryPressure, nextLevel } from "./memory-level.ts";

/** The rest is for what is allocated between two checks, and for the kernel's buffers of sockets, which count against the limit too. */
const RESIDENT_SHARE_MAX = 5 / 8;
/** If that much is in use even after a collection, the next one waits for this share of the limit in new memory. */
const GROWTH_SHARE_MIN = 1 / 16;
/**
 * Close to the limit, it waits only for half of the room that is left, but at least for this share. At the limit, the kernel drops the
 * executable's pages instead of letting the resident memory grow, so a collection that waited for more would never come.
 */
const CRAMPED_GROWTH_SHARE_MIN = 1 / 64;
/** About the highest rate at which a process fills new pages. */
const GROWTH_BYTES_PER_MS_MAX = MIB;
const CHECK_INTERVAL_MS_MIN = 5;
/** One turn of the event loop can serve hundreds of requests, so this much traffic starts a check without waiting for the timer. */
const UNCHECKED_BYTES_MAX = 4 * MIB;
/**
 * Memory that has been freed shows only after a collection. So above `ok`, the guard also collects without any growth: after this long,
 * or later if the pauses would otherwise take more than their share of the time.
 */
const REPEAT_MS_MIN = 1000;
const PAUSED_SHARE_MAX = { short: 1 / 50, full: 1 / 20 } as const;
/** Collecting a larger heap would pause the node for so long that its peers might take it for dead. */
const COLLECTED_HEAP_BYTES_MAX = 2048 * MIB;

export interface ProcessMemory {
  residentBytes(): number;
  /** The part of that which the kernel cannot drop and read again, as it can the executable's pages. */
  anonymousBytes(): number;
  /** The size of the heap after the last collection of any kind. */
  heapBytes(): number;
  /** Blocks until all garbage is collected, and its pages are returned to the system. */
  release(): void;
}

/** It guards the process from its construction until it is disposed. */
export class MemoryGuard implements MemoryPressure, Disposable {
  readonly limitBytes: number;
  readonly #listeners = new Set<() => void>();
  #isActive: boolean;
  #level: MemoryLevel = "ok";
  #measuredBytes = 0;
  /** A monotonic time. */
  #repeatAtMs = Number.POSITIVE_INFINITY;
  /** The least resident memory since the last collection. */
  #lowestBytes = 0;
  #uncheckedBytes = 0;
  #timer: Timer | null = null;

  /** Without a limit, the guard does nothing, not even check. */
  constructor(
    private readonly clock: Clock,
    private readonly memory: ProcessMemory,
    limitBytes: number | null,
  ) {
    this.limitBytes = limitBytes ?? Number.POSITIVE_INFINITY;
    this.#isActive = limitBytes !== null;
    this.#check();
  }

  get level(): MemoryLevel {
    return this.#level;
  }

  get usedBytes(): number {
    return this.#level === "ok" ? this.memory.anonymousBytes() : this.#measuredBytes;
  }

  onMeasured(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  /** Counts data that has passed through buffers of its own. */
  noteTraffic(bytes: number): void {
    this.#uncheckedBytes += bytes;
    if (this.#uncheckedBytes >= UNCHECKED_BYTES_MAX) this.#check();
  }

  [Symbol.dispose](): void {
    this.#isActive = false;
    this.#timer?.cancel();
  }

  #check(): void {
    this.#uncheckedBytes = 0;
    if (!this.#isActive) return;
    let residentBytes = this.memory.residentBytes();
    this.#lowestBytes = Math.min(this.#lowestBytes, residentBytes);
    if (residentBytes >= this.#dueBytes() || this.clock.monotonicMs() >= this.#repeatAtMs) {
      this.#measure();
      residentBytes = this.memory.residentBytes();
      this.#lowestBytes = residentBytes;
    }
    const untilDueMs = Math.floor((this.#dueBytes() - residentBytes) / GROWTH_BYTES_PER_MS_MAX);
    const delayMs = Math.min(untilDueMs, this.#repeatAtMs - this.clock.monotonicMs());
    this.#timer?.cancel();
    this.#timer = this.clock.schedule(Math.max(CHECK_INTERVAL_MS_MIN, delayMs), () => this.#check(), "poll");
  }

  #measure(): void {
    const startedMs = this.clock.monotonicMs();
    const wasOk = this.#level === "ok";
    this.#measuredBytes = this.#collect();
    this.#level = nextLevel(this.#level, this.#measuredBytes, this.limitBytes);
    const pauseMs = this.clock.monotonicMs() - startedMs;
    this.#repeatAtMs =
      this.#level === "ok" ? Number.POSITIVE_INFINITY : startedMs + Math.max(REPEAT_MS_MIN, pauseMs / PAUSED_SHARE_MAX[this.#level]);
    if (wasOk && this.#level === "ok") return;
    // Traffic starts a check in the middle of other work, which the listeners must not disturb.
    this.clock.soon(() => {
      for (const listener of this.#listeners) listener();
    });
  }

  /** Returns the memory that stays in use. A heap that is too large to collect dwarfs all other memory, and stands in for it. */
  #collect(): number {
    const heapBytes = this.memory.heapBytes();
    if (heapBytes > COLLECTED_HEAP_BYTES_MAX) return Math.min(heapBytes, this.memory.anonymousBytes());
    this.memory.release();
    return this.memory.anonymousBytes();
  }

  /** The resident memory at which the next collection is due. */
  #dueBytes(): number {
    const { limitBytes } = this;
    const roomBytes = limitBytes - this.#lowestBytes;
    const usualBytes = limitBytes * GROWTH_SHARE_MIN;
    // Without any room, the limit is one that nothing enforces.
    const growthBytes = roomBytes <= 0 ? usualBytes : Math.min(usualBytes, Math.max(roomBytes / 2, limitBytes * CRAMPED_GROWTH_SHARE_MIN));
    return Math.max(limitBytes * RESIDENT_SHARE_MAX, this.#lowestBytes + growthBytes);
  }
}
