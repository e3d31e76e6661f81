/**
 * Drives the appends and reads of one run, and measures them. The measured window follows the warm-up.
 *
 * - A record counts if its acknowledgement, or its page, arrives within the window.
 * - A latency counts if its append started within the window. The run waits for the appends in flight at the end, because leaving
 *   them out would hide a stall.
 * - With a target rate, an append starts when it is due, even if it cannot be sent until an earlier one is acknowledged. Measuring
 *   from the actual send would hide the wait that a slow server imposes (coordinated omission).
 */
import { type Clock, settlesWithin, sleep } from "../../lib/clock.ts";
import { MIB } from "../../lib/units.ts";
import type { LoadTarget } from "./bench-stream.ts";
import { type CpuTime, cpuTimeBetween, type Host } from "./host.ts";
import { Latencies, type LatencySummary } from "./latencies.ts";
import type { BenchSettings } from "./settings.ts";

/** Each reader takes its share of the streams in turn. */
export const READERS_MAX = 16;
const READER_PAUSE_MS = 10;
/** A reader is behind if it lacks more than the appends in flight, and more than this much of the writers' time. */
const READER_LAG_MS_MAX = 250;
/** How long a run that ends early waits for its appends. Otherwise their own timeout applies. */
const EARLY_END_WAIT_MS = 2000;

export type LoadSettings = Pick<
  BenchSettings,
  "recordBytes" | "batch" | "inFlight" | "targetMibPerSecond" | "durationMs" | "warmupMs" | "intervalMs" | "hasReader"
>;

export interface LoadDeps {
  readonly clock: Clock;
  readonly host: Pick<Host, "cpuTime">;
  readonly onProgress: (progress: Progress) => void;
}

/** What happened during some time. */
export interface Period {
  readonly elapsedMs: number;
  readonly writtenRecords: number;
  readonly readRecords: number;
  readonly latency: LatencySummary | null;
  /** The acknowledged records that were not read by the end. */
  readonly unreadRecords: number;
  readonly isReaderBehind: boolean;
}

export interface Progress extends Period {
  /** The time since the warm-up began, or once it is over, since it ended. */
  readonly atMs: number;
  readonly isWarmup: boolean;
}

export interface LoadFailure {
  readonly operation: "append" | "read";
  readonly error: unknown;
}

export interface LoadResult extends Period {
  /** Appends that were due under the target rate, but had not been sent by the end. */
  readonly unsentAppends: number;
  /** Appends that a run that ended early stopped waiting for. Their latency is the time until then. */
  readonly abandonedAppends: number;
  readonly redirectedAppends: number;
  readonly cpu: CpuTime;
  /** The first failed request. */
  readonly failure: LoadFailure | null;
}

/** Counts the records and latencies of one period. */
class Counts {
  writtenRecords = 0;
  readRecords = 0;
  readonly latencies = new Latencies();
}

export class Load {
  readonly #settings: LoadSettings;
  readonly #targets: readonly LoadTarget[];
  readonly #deps: LoadDeps;
  readonly #clock: Clock;
  /** The time between appends under the target rate, or 0 without one. */
  readonly #spacingMs: number;
  readonly #measured = new Counts();
  readonly #recent = new Counts();
  /** One for each writer and reader, because adding a listener to a shared signal takes time in proportion to its listeners. */
  readonly #loops: AbortController[] = [];
  readonly #ended = new AbortController();
  readonly #startMs: number;
  readonly #windowStartMs: number;
  /** Becomes earlier if the run ends early. */
  #windowEndMs: number;
  #recentSinceMs: number;
  #nextDueMs: number;
  #turn = 0;
  #unreadRecords = 0;
  #abandonedAppends = 0;
  #redirectedAppends = 0;
  #failure: LoadFailure | null = null;

  /** The run's time starts here. */
  constructor(settings: LoadSettings, targets: readonly LoadTarget[], deps: LoadDeps) {
    const { recordBytes, batch, targetMibPerSecond, warmupMs, durationMs } = settings;
    this.#settings = settings;
    this.#targets = targets;
    this.#deps = deps;
    this.#clock = deps.clock;
    this.#spacingMs = targetMibPerSecond === null ? 0 : (recordBytes * batch * 1000) / (targetMibPerSecond * MIB);
    this.#startMs = deps.clock.monotonicMs();
    this.#windowStartMs = this.#startMs + warmupMs;
    this.#windowEndMs = this.#windowStartMs + durationMs;
    this.#recentSinceMs = this.#startMs;
    this.#nextDueMs = this.#startMs;
  }

  /** Ends the run early. */
  end(): void {
    this.#windowEndMs = Math.min(this.#windowEndMs, this.#clock.monotonicMs());
    this.#ended.abort();
  }

  /** Resolves with the results, also after a failed request. */
  async run(): Promise<LoadResult> {
    const { inFlight, hasReader } = this.#settings;
    const { host } = this.#deps;
    const readers = hasReader ? Math.min(READERS_MAX, this.#targets.length) : 0;
    const writing = Promise.all(Array.from({ length: inFlight }, () => this.#write(this.#newSignal())));
    for (let reader = 0; reader < readers; reader++) {
      const share = this.#targets.filter((_, index) => index % readers === reader);
      void this.#read(share, this.#newSignal());
    }

    await this.#reportUntil(this.#startMs, this.#windowStartMs);
    const cpuBefore = host.cpuTime();
    await this.#reportUntil(this.#windowStartMs, this.#windowEndMs);
    const cpuAfter = host.cpuTime();
    const period = this.#summarize(this.#measured, Math.max(0, this.#windowEndMs - this.#windowStartMs));

    await Promise.race([writing, whenAborted(this.#ended.signal).then(() => settlesWithin(this.#clock, writing, EARLY_END_WAIT_MS))]);
    this.end();
    for (const loop of this.#loops) loop.abort();
    await writing;
    const overdueMs = this.#spacingMs === 0 ? 0 : this.#windowEndMs - Math.max(this.#nextDueMs, this.#windowStartMs);
    return {
      ...period,
      latency: this.#measured.latencies.summarize(),
      unsentAppends: overdueMs > 0 ? Math.ceil(overdueMs / this.#spacingMs) : 0,
      abandonedAppends: this.#abandonedAppends,
      redirectedAppends: this.#redirectedAppends,
      cpu: cpuTimeBetween(cpuBefore, cpuAfter),
      failure: this.#failure,
    };
  }

  #newSignal(): AbortSignal {
    const loop = new AbortController();
    this.#loops.push(loop);
    return loop.signal;
  }

  async #write(signal: AbortSignal): Promise<void> {
    const { batch } = this.#settings;
    for (let nowMs = this.#clock.monotonicMs(); nowMs < this.#windowEndMs; ) {
      let startMs = this.#spacingMs === 0 ? nowMs : this.#takeDueTime(nowMs);
      if (startMs > nowMs) {
        if (startMs >= this.#windowEndMs) return;
        await sleep(this.#clock, startMs - nowMs, this.#ended.signal);
        if (this.#ended.signal.aborted) return;
        // A timer can fire slightly early.
        startMs = Math.min(startMs, this.#clock.monotonicMs());
      }
      let isRedirected: boolean | undefined;
      try {
        isRedirected = await this.#targets[this.#turn++ % this.#targets.length]?.append(signal);
      } catch (error) {
        if (!signal.aborted) return this.#fail("append", error);
        this.#abandonedAppends += 1;
        return this.#recordLatency(startMs, this.#clock.monotonicMs());
      }
      nowMs = this.#clock.monotonicMs();
      this.#recordLatency(startMs, nowMs);
      this.#unreadRecords += batch;
      this.#recent.writtenRecords += batch;
      if (!this.#isInWindow(nowMs)) continue;
      this.#measured.writtenRecords += batch;
      if (isRedirected === true) this.#redirectedAppends += 1;
    }
  }

  /** Takes the next place in the schedule. A backlog from the warm-up is dropped, so that it does not delay the measured appends. */
  #takeDueTime(nowMs: number): number {
    const dueMs = nowMs < this.#windowStartMs ? this.#nextDueMs : Math.max(this.#nextDueMs, this.#windowStartMs);
    this.#nextDueMs = dueMs + this.#spacingMs;
    return dueMs;
  }

  #recordLatency(startMs: number, endMs: number): void {
    const isMeasured = startMs >= this.#windowStartMs;
    if (isMeasured) this.#measured.latencies.record(endMs - startMs);
    if (isMeasured || endMs < this.#windowStartMs) this.#recent.latencies.record(endMs - startMs);
  }

  async #read(targets: readonly LoadTarget[], signal: AbortSignal): Promise<void> {
    try {
      while (this.#clock.monotonicMs() < this.#windowEndMs) {
        let isIdle = true;
        for (const target of targets) {
          if (!target.hasUnread) continue;
          const { records, isUpToDate } = await target.read(signal);
          if (records > 0 && !isUpToDate) isIdle = false;
          this.#unreadRecords -= records;
          this.#recent.readRecords += records;
          if (this.#isInWindow(this.#clock.monotonicMs())) this.#measured.readRecords += records;
        }
        if (isIdle) await sleep(this.#clock, READER_PAUSE_MS, signal);
      }
    } catch (error) {
      if (!signal.aborted) this.#fail("read", error);
    }
  }

  #isInWindow(atMs: number): boolean {
    return atMs >= this.#windowStartMs && atMs <= this.#windowEndMs;
  }

  #fail(operation: LoadFailure["operation"], error: unknown): void {
    this.#failure ??= { operation, error };
    this.end();
  }

  /** Waits until `untilMs` or an early end, and reports each full interval on the way. */
  async #reportUntil(fromMs: number, untilMs: number): Promise<void> {
    const { intervalMs } = this.#settings;
    const { signal } = this.#ended;
    while (!signal.aborted && this.#recentSinceMs < untilMs) {
      const previousMs = this.#recentSinceMs;
      // Skips the intervals that a stalled process has missed.
      const offsetMs = intervalMs === 0 ? Number.POSITIVE_INFINITY : nextMultiple(previousMs - fromMs, intervalMs);
      const wakeMs = Math.min(fromMs + offsetMs, untilMs);
      let nowMs = this.#clock.monotonicMs();
      do {
        await sleep(this.#clock, Math.ceil(wakeMs - nowMs), signal);
        nowMs = this.#clock.monotonicMs();
      } while (nowMs < wakeMs && !signal.aborted);
      if (!signal.aborted && offsetMs <= Math.round(untilMs - fromMs)) {
        const isWarmup = fromMs < this.#windowStartMs;
        this.#deps.onProgress({ ...this.#summarize(this.#recent, nowMs - previousMs), atMs: nowMs - fromMs, isWarmup });
      }
      this.#resetRecent(nowMs);
    }
  }

  #resetRecent(nowMs: number): void {
    this.#recentSinceMs = nowMs;
    this.#recent.writtenRecords = 0;
    this.#recent.readRecords = 0;
    this.#recent.latencies.reset();
  }

  #summarize({ writtenRecords, readRecords, latencies }: Counts, elapsedMs: number): Period {
    const { inFlight, batch, hasReader } = this.#settings;
    // A page can arrive before the acknowledgement of its records.
    const unreadRecords = Math.max(0, Math.round(this.#unreadRecords));
    const isReaderBehind = hasReader && unreadRecords > inFlight * batch && unreadRecords * elapsedMs > writtenRecords * READER_LAG_MS_MAX;
    return {
      elapsedMs,
      writtenRecords,
      readRecords: Math.round(readRecords),
      latency: latencies.summarize(),
      unreadRecords,
      isReaderBehind,
    };
  }
}

/** The first multiple of `stepMs` after `ms`. The microsecond covers a rounding error in a time that is exactly a multiple. */
function nextMultiple(ms: number, stepMs: number): number {
  return (Math.floor((ms + 0.001) / stepMs) + 1) * stepMs;
}

function whenAborted(signal: AbortSignal): Promise<unknown> {
  return signal.aborted ? Promise.resolve() : new Promise((resolve) => signal.addEventListener("abort", resolve, { once: true }));
}
