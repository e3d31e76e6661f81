/**
 * Keeps garbage from taking a process to its memory limit. The budgets bound only what is in use, while the runtime frees dropped
 * buffers late, and returns their pages to the system later still. So when the resident memory nears the limit, the guard runs a full
 * collection and returns the pages.
 *
 * It checks more often as the limit comes closer. With ample memory it does nothing, not even check.
 */
import type { Clock, Timer } from "../../lib/clock.ts";
import { MIB } from "../../lib/units.ts";
import type { MemoryBudgets } from "./memory-budgets.ts";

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

export interface ProcessMemory {
  residentBytes(): number;
  /** Blocks until all garbage is collected, and its pages are returned to the system. */
  release(): void;
}

export const systemMemory: ProcessMemory = {
  residentBytes: () => process.memoryUsage.rss(),
  release: () => void Bun.gc(true),
};

/** It guards the process from its construction until it is disposed. */
export class MemoryGuard implements Disposable {
  /** Null with ample memory, and once the guard is disposed. */
  #limitBytes: number | null;
  /** The least resident memory since the last collection. */
  #lowestBytes = 0;
  #uncheckedBytes = 0;
  #timer: Timer | null = null;

  constructor(
    private readonly clock: Clock,
    private readonly memory: ProcessMemory,
    { scarceBytes }: Pick<MemoryBudgets, "scarceBytes">,
  ) {
    this.#limitBytes = scarceBytes;
    this.#check();
  }

  /** Counts data that has passed through buffers of its own. */
  noteTraffic(bytes: number): void {
    this.#uncheckedBytes += bytes;
    if (this.#uncheckedBytes >= UNCHECKED_BYTES_MAX) this.#check();
  }

  [Symbol.dispose](): void {
    this.#limitBytes = null;
    this.#timer?.cancel();
  }

  #check(): void {
    this.#uncheckedBytes = 0;
    const limitBytes = this.#limitBytes;
    if (limitBytes === null) return;
    let residentBytes = this.memory.residentBytes();
    this.#lowestBytes = Math.min(this.#lowestBytes, residentBytes);
    if (residentBytes >= this.#dueBytes(limitBytes)) {
      this.memory.release();
      residentBytes = this.memory.residentBytes();
      this.#lowestBytes = residentBytes;
    }
    const delayMs = Math.floor((this.#dueBytes(limitBytes) - residentBytes) / GROWTH_BYTES_PER_MS_MAX);
    this.#timer?.cancel();
    this.#timer = this.clock.schedule(Math.max(CHECK_INTERVAL_MS_MIN, delayMs), () => this.#check(), "poll");
  }

  /** The resident memory at which the next collection is due. */
  #dueBytes(limitBytes: number): number {
    const roomBytes = limitBytes - this.#lowestBytes;
    const usualBytes = limitBytes * GROWTH_SHARE_MIN;
    // Without any room, the limit is one that nothing enforces.
    const growthBytes = roomBytes <= 0 ? usualBytes : Math.min(usualBytes, Math.max(roomBytes / 2, limitBytes * CRAMPED_GROWTH_SHARE_MIN));
    return Math.max(limitBytes * RESIDENT_SHARE_MAX, this.#lowestBytes + growthBytes);
  }
}
