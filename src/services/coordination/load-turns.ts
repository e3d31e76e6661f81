/**
 * Lets only a few coordinators load at a time, and makes room for them first. A stored size says little, because one row may stand for
 * 10,000 jobs. So a load reports its size as it grows, and goes on alone once the loads together have little room left.
 *
 * Invariants:
 * - No load waits for the level `ok`, and each wait for room is bounded. The coordinators in memory may be waiting for this very load.
 * - A load holds its turn only while it reads its own stream, and not while it calls anything else.
 */
import { boundsOf, isCritical, type MemoryPressure } from "../../domain/memory/memory-level.ts";
import { Semaphore } from "../../lib/async/semaphore.ts";
import { type Clock, sleep, type Timer } from "../../lib/clock.ts";
import { isPicoError, nodeStopping, type PicoError, unavailable } from "../../lib/errors.ts";
import { formatBytes } from "../../lib/format-count.ts";
import { MIB } from "../../lib/units.ts";
import { type LoadedCoordinators, REVIEW_INTERVAL_MS } from "./loaded-coordinators.ts";

/** If no room has been made for this long, one load goes ahead without it. That is longer at `full`. */
const ROOM_WAIT_MS = 1000;
const URGENT_ROOM_WAIT_MS = 100;
const FULL_WAIT_FACTOR = 5;
const CRITICAL_WAIT_MS = 5000;
/** The load that has waited longest gets its turn after this many urgent ones. */
const OVERTAKES_MAX = 16;
/** Loads that hang, as when the bucket is down, must not stop those that need no bucket. So one more begins after this long, up to a limit. */
const SLOW_LOAD_MS = 1000;
const SLOW_LOADS_FACTOR = 4;
/** A load lets other work run after this much growth, so that the memory is measured and room is made. */
const STEP_BYTES = MIB;
/** At `ok`, loads grow together until they have this share of the room below `short`. They leave garbage, and their sizes are estimates. */
const SHARED_ROOM_SHARE = 1 / 4;
/** A smaller coordinator is not to blame if it does not fit. */
const TOO_LARGE_SHARE_MIN = 1 / 8;
/** Nor is it while others with more than this share have not made room. */
const OTHERS_SHARE_MAX = 1 / 64;

export interface LoadTurnsDeps {
  readonly clock: Clock;
  readonly memoryPressure: MemoryPressure;
  readonly coordinators: Pick<LoadedCoordinators, "isOverBudget" | "noteGrowth" | "totalBytes" | "duringUrgentLoad">;
  readonly stopping: AbortSignal;
}

export interface LoadTurn extends Disposable {
  /** Reports the size so far. The load must await the result unless that is null. It rejects if the load must be abandoned. */
  noteSize(sizeBytes: number): Promise<void> | null;
  /** The time since the turn began, without its waits. */
  activeMs(): number;
}

interface Progress {
  readonly streamName: string;
  sizeBytes: number;
  isLarge: boolean;
  waitedMs: number;
}

/** Whether the error says that a coordinator does not fit into this node even alone. */
export function isTooLargeToLoad(error: unknown): error is PicoError {
  return isPicoError(error, "unavailable") && error.details.isTooLargeToLoad === true;
}

export class LoadTurns {
  /** The functions that start the waiting loads, by stream name, in order of arrival. */
  readonly #waiting = new Map<string, () => void>();
  readonly #urgentNames = new Set<string>();
  readonly #largeLoads = new Semaphore(1);
  #activeCount = 0;
  /** The size of all loads in progress. */
  #loadingBytes = 0;
  #overtakenCount = 0;
  /** Monotonic. */
  #lastStartMs = 0;
  /** The monotonic time since which the first load has lacked only room. */
  #blockedSinceMs: number | null = null;
  #timer: Timer | null = null;

  constructor(
    private readonly deps: LoadTurnsDeps,
    private readonly activeCountMax: number,
  ) {}

  /** Puts the stream's load ahead of the others until `loading` settles. */
  async hurry<Result>(streamName: string, loading: Promise<Result>): Promise<Result> {
    this.#urgentNames.add(streamName);
    this.#startLoads();
    try {
      return await this.deps.coordinators.duringUrgentLoad(loading);
    } finally {
      this.#urgentNames.delete(streamName);
    }
  }

  async begin(streamName: string): Promise<LoadTurn> {
    const { clock } = this.deps;
    await new Promise<void>((start) => {
      this.#waiting.set(streamName, start);
      this.#startLoads();
    });
    const startedMs = clock.monotonicMs();
    const progress: Progress = { streamName, sizeBytes: 0, isLarge: false, waitedMs: 0 };
    return {
      noteSize: (sizeBytes) => (sizeBytes - progress.sizeBytes < STEP_BYTES ? null : this.#grow(progress, sizeBytes)),
      activeMs: () => clock.monotonicMs() - startedMs - progress.waitedMs,
      [Symbol.dispose]: () => {
        this.#resize(progress, 0);
        if (progress.isLarge) this.#largeLoads.release();
        this.#activeCount -= 1;
        // By then the new coordinator counts. Besides, loads from a cache would otherwise follow each other without a measurement.
        if (this.#waiting.size > 0) clock.soon(() => this.#startLoads());
      },
    };
  }

  #startLoads(): void {
    for (;;) {
      const [oldest] = this.#waiting.keys();
      if (oldest === undefined) return;
      const urgent = this.#urgentNames.values().find((name) => this.#waiting.has(name));
      if (!this.#hasFreeTurn || this.#mustWaitForRoom(urgent === undefined ? ROOM_WAIT_MS : URGENT_ROOM_WAIT_MS)) {
        this.#checkAgainSoon();
        return;
      }
      const nowMs = this.deps.clock.monotonicMs();
      const name = urgent !== undefined && this.#overtakenCount < OVERTAKES_MAX ? urgent : oldest;
      this.#overtakenCount = name === oldest ? 0 : this.#overtakenCount + 1;
      this.#lastStartMs = nowMs;
      this.#blockedSinceMs = null;
      this.#activeCount += 1;
      this.#waiting.get(name)?.();
      this.#waiting.delete(name);
    }
  }

  get #hasFreeTurn(): boolean {
    const areAllSlow = this.deps.clock.monotonicMs() - this.#lastStartMs >= SLOW_LOAD_MS;
    return this.#activeCount < this.activeCountMax * (areAllSlow ? SLOW_LOADS_FACTOR : 1) || this.deps.stopping.aborted;
  }

  #mustWaitForRoom(waitMsAtShort: number): boolean {
    const { clock, coordinators, memoryPressure, stopping } = this.deps;
    const nowMs = clock.monotonicMs();
    this.#blockedSinceMs ??= nowMs;
    const waitMsAtFull = isCritical(memoryPressure) ? CRITICAL_WAIT_MS : FULL_WAIT_FACTOR * waitMsAtShort;
    const waitMsMax = memoryPressure.level === "full" ? waitMsAtFull : waitMsAtShort;
    return coordinators.isOverBudget && nowMs - this.#blockedSinceMs < waitMsMax && !stopping.aborted;
  }

  #checkAgainSoon(): void {
    this.#timer ??= this.deps.clock.schedule(REVIEW_INTERVAL_MS / 2, () => {
      this.#timer = null;
      this.#startLoads();
    });
  }

  async #grow(progress: Progress, sizeBytes: number): Promise<void> {
    const { clock, coordinators, memoryPressure, stopping } = this.deps;
    const startedMs = clock.monotonicMs();
    this.#resize(progress, sizeBytes);
    if (!progress.isLarge && !this.#mayGrowTogether) {
      if (!(await this.#largeLoads.acquire(stopping))) throw nodeStopping();
      progress.isLarge = true;
    }
    await new Promise<void>((resolve) => clock.soon(resolve));
    // Others are being unloaded meanwhile. The load waits for that only if the margin below the limit is nearly used up. Even then,
    // coordinators have a small budget, or no queue could be drained, purged or deleted while something else fills the memory.
    const untilMs = clock.monotonicMs() + CRITICAL_WAIT_MS;
    while (isCritical(memoryPressure) && coordinators.isOverBudget) {
      if (clock.monotonicMs() >= untilMs || stopping.aborted) throw this.#doesNotFit(progress);
      await coordinators.duringUrgentLoad(sleep(clock, REVIEW_INTERVAL_MS, stopping));
    }
    progress.waitedMs += clock.monotonicMs() - startedMs;
  }

  #resize(progress: Progress, sizeBytes: number): void {
    this.deps.coordinators.noteGrowth(sizeBytes - progress.sizeBytes);
    this.#loadingBytes += sizeBytes - progress.sizeBytes;
    progress.sizeBytes = sizeBytes;
  }

  get #mayGrowTogether(): boolean {
    const { level, usedBytes, limitBytes } = this.deps.memoryPressure;
    return level === "ok" && this.#loadingBytes <= SHARED_ROOM_SHARE * (boundsOf("short", limitBytes).beginBytes - usedBytes);
  }

  #doesNotFit({ streamName, sizeBytes }: Progress): PicoError {
    const { limitBytes } = this.deps.memoryPressure;
    const limit = formatBytes(limitBytes);
    // Other loads cannot make room, because they are waiting for this one.
    const othersBytes = this.deps.coordinators.totalBytes - this.#loadingBytes;
    if (sizeBytes < TOO_LARGE_SHARE_MIN * limitBytes || othersBytes > OTHERS_SHARE_MAX * limitBytes) {
      return unavailable(
        `${streamName} cannot be loaded while this node's ${limit} of memory are full; wait, or give the node more memory`,
      );
    }
    const problem = `${streamName} needs more than ${formatBytes(sizeBytes)} of memory, which does not fit into this node's ${limit}`;
    const remedy = `give the node at least ${formatBytes(2 * limitBytes)}, or delete the queue, which keeps its source`;
    return unavailable(`${problem}; ${remedy}`, { details: { isTooLargeToLoad: true } });
  }
}
