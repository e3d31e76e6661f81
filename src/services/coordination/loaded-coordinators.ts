/**
 * Makes the coordinators of a node take turns in memory, if they do not all fit.
 *
 * While the node is short of memory, each measurement gives them a *budget*: what they take now, plus the distance to a target below
 * `full`. Their sizes are estimates, but these only bridge the time until the next measurement, which corrects their errors. Beyond the
 * budget, coordinators are unloaded, least recently used first.
 *
 * Invariants:
 * - Nothing is unloaded at `ok`.
 * - A coordinator stays for ten times as long as its load took, within bounds, so that the node does more than load. Only an urgent
 *   load cuts that short.
 * - Coordinators are unloaded only from a timer. So a request that has just found one can begin in it.
 */
import { boundsOf, type MemoryPressure } from "../../domain/memory/memory-level.ts";
import type { Clock, Timer } from "../../lib/clock.ts";

const STAY_FACTOR = 10;
/** A call from another node that has waited for the load is sent again, within this time. */
const STAY_MS_MIN = 250;
const STAY_MS_MAX = 10_000;
/** A busy coordinator holds new work back for this long, so that it can be unloaded. If that fails, it is left alone for as long. */
export const LEAVE_MS_MAX = 1000;
export const REVIEW_INTERVAL_MS = 20;
/** Other things may have filled the memory. The largest coordinator in use may stay even then, and others in this share of the limit. */
const GUARANTEED_SHARES = { short: 1 / 16, full: 1 / 32 } as const;
const IN_USE_MS = 5000;
/** A review frees this share of the limit more than it must, so that the next few loads need none. */
const HEADROOM_SHARE = 1 / 128;
const CROWDED_MS = 60_000;

export interface Unloadable {
  readonly ended: AbortSignal;
  /** An estimate of what unloading it would free. */
  readonly sizeBytes: number;
  /** The monotonic time of its last request. */
  readonly lastUsedMs: number;
  /** `never` holds only for now. `last` means that it would soon have to be loaded again. */
  readonly unloadOrder: "first" | "last" | "never";
  /** Ends it unless it has work in progress. Otherwise it holds new work back for up to `LEAVE_MS_MAX`, and expects further calls. */
  tryUnload(): void;
}

interface Stay {
  readonly coordinator: Unloadable;
  /** As of the last review. */
  sizeBytes: number;
  /** All three are monotonic. The first holds even against an urgent load. */
  untilMs: number;
  readonly preferredUntilMs: number;
  leavingSinceMs: number | null;
}

export interface LoadedCoordinatorsDeps {
  readonly clock: Clock;
  readonly memoryPressure: MemoryPressure;
  readonly stopping: AbortSignal;
}

export class LoadedCoordinators {
  /** By the name of the hidden stream. */
  readonly #stays = new Map<string, Stay>();
  /** Includes the loads in progress. */
  #totalBytes = 0;
  #largestInUseBytes = 0;
  #budgetBytes = 0;
  #unloadCount = 0;
  #urgentLoadCount = 0;
  #lastUnloadMs = Number.NEGATIVE_INFINITY;
  #timer: Timer | null = null;

  constructor(private readonly deps: LoadedCoordinatorsDeps) {
    const unsubscribe = deps.memoryPressure.onMeasured(() => this.#setBudget());
    deps.stopping.addEventListener("abort", unsubscribe, { once: true });
  }

  get totalBytes(): number {
    return this.#totalBytes;
  }

  get isOverBudget(): boolean {
    return this.#excessBytes > 0;
  }

  /** How often a coordinator has had to make room. */
  get unloadCount(): number {
    return this.#unloadCount;
  }

  /** Whether coordinators have lately had to take turns. */
  get isCrowded(): boolean {
    return this.deps.clock.monotonicMs() - this.#lastUnloadMs < CROWDED_MS;
  }

  /** Whether a request for this stream's coordinator would load it at the expense of others. */
  isCostlyToAsk(streamName: string): boolean {
    return !this.#stays.has(streamName) && (this.deps.memoryPressure.level !== "ok" || this.isCrowded);
  }

  all(): Unloadable[] {
    return Array.from(this.#stays.values(), ({ coordinator }) => coordinator);
  }

  add(streamName: string, coordinator: Unloadable, loadMs: number): void {
    const nowMs = this.deps.clock.monotonicMs();
    const preferredUntilMs = nowMs + Math.min(STAY_MS_MAX, STAY_FACTOR * loadMs);
    const stay: Stay = {
      coordinator,
      sizeBytes: coordinator.sizeBytes,
      untilMs: nowMs + STAY_MS_MIN,
      preferredUntilMs,
      leavingSinceMs: null,
    };
    this.#stays.set(streamName, stay);
    coordinator.ended.addEventListener("abort", () => {
      this.#stays.delete(streamName);
      this.#totalBytes -= stay.sizeBytes;
    });
    this.noteGrowth(stay.sizeBytes);
  }

  async duringUrgentLoad<Result>(loading: Promise<Result>): Promise<Result> {
    this.#urgentLoadCount += 1;
    try {
      return await loading;
    } finally {
      this.#urgentLoadCount -= 1;
    }
  }

  /** For a load in progress, which must pass the negative sum when it ends. */
  noteGrowth(bytes: number): void {
    this.#totalBytes += bytes;
    if (this.isOverBudget) this.#reviewAfter(1);
  }

  get #excessBytes(): number {
    const { level, limitBytes } = this.deps.memoryPressure;
    if (level === "ok") return 0;
    return this.#totalBytes - Math.max(this.#budgetBytes, this.#largestInUseBytes + GUARANTEED_SHARES[level] * limitBytes);
  }

  #setBudget(): void {
    const { level, usedBytes, limitBytes } = this.deps.memoryPressure;
    const targetBytes = (boundsOf("short", limitBytes).beginBytes + boundsOf("full", limitBytes).endBytes) / 2;
    this.#updateSizes();
    // The level can rise a moment before its measurement is reported, and loads must wait for that.
    this.#budgetBytes = level === "ok" ? 0 : this.#totalBytes + targetBytes - usedBytes;
    if (this.isOverBudget) this.#reviewAfter(1);
  }

  #updateSizes(): void {
    const inUseSinceMs = this.deps.clock.monotonicMs() - IN_USE_MS;
    this.#largestInUseBytes = 0;
    for (const stay of this.#stays.values()) {
      const { sizeBytes, lastUsedMs } = stay.coordinator;
      this.#totalBytes += sizeBytes - stay.sizeBytes;
      stay.sizeBytes = sizeBytes;
      if (lastUsedMs >= inUseSinceMs) this.#largestInUseBytes = Math.max(this.#largestInUseBytes, sizeBytes);
    }
  }

  #reviewAfter(delayMs: number): void {
    if (!this.deps.stopping.aborted) this.#timer ??= this.deps.clock.schedule(delayMs, () => this.#review());
  }

  #review(): void {
    const { clock, memoryPressure } = this.deps;
    const nowMs = clock.monotonicMs();
    this.#timer = null;
    this.#updateSizes();
    let wantedBytes = this.isOverBudget ? this.#excessBytes + HEADROOM_SHARE * memoryPressure.limitBytes : 0;
    for (const stay of this.#candidates(nowMs)) {
      // One that is holding its work back must not do so in vain.
      if (memoryPressure.level === "ok" || (wantedBytes <= 0 && stay.leavingSinceMs === null)) break;
      wantedBytes -= stay.sizeBytes;
      stay.leavingSinceMs ??= nowMs;
      stay.coordinator.tryUnload();
      if (!stay.coordinator.ended.aborted) continue;
      this.#unloadCount += 1;
      this.#lastUnloadMs = nowMs;
    }
    const isAnyLeaving = this.#stays.values().some(({ leavingSinceMs }) => leavingSinceMs !== null);
    // A review visits every coordinator, so it gets only a share of the time.
    if (this.isOverBudget || isAnyLeaving) this.#reviewAfter(Math.max(REVIEW_INTERVAL_MS, STAY_FACTOR * (clock.monotonicMs() - nowMs)));
  }

  /** Returns those that may be unloaded now, in that order. */
  #candidates(nowMs: number): Stay[] {
    const ranked: { readonly stay: Stay; readonly rank: number }[] = [];
    for (const stay of this.#stays.values()) {
      if (stay.leavingSinceMs !== null && nowMs - stay.leavingSinceMs >= LEAVE_MS_MAX) {
        stay.leavingSinceMs = null;
        stay.untilMs = nowMs + LEAVE_MS_MAX;
      }
      const mayCutShort = this.#urgentLoadCount > 0 || stay.leavingSinceMs !== null;
      const mustStay = nowMs < stay.untilMs || (nowMs < stay.preferredUntilMs && !mayCutShort);
      const order = mustStay ? "never" : stay.coordinator.unloadOrder;
      if (order !== "never") ranked.push({ stay, rank: RANKS[stay.leavingSinceMs === null ? order : "leaving"] });
    }
    ranked.sort((left, right) => left.rank - right.rank || left.stay.coordinator.lastUsedMs - right.stay.coordinator.lastUsedMs);
    return ranked.map(({ stay }) => stay);
  }
}

const RANKS = { leaving: 0, first: 1, last: 2 } as const;
