/**
 * Samples the node's recent activity: every two seconds it records the appends, reads, rejections and failures since the previous
 * sample, and keeps ten minutes of samples. It works in memory only, so an idle node does no I/O for it.
 *
 * Samples carry monotonic times, converted to wall-clock times on request. A clock step therefore shifts them all and leaves no
 * gap.
 */

import type { RequestStats } from "../../../api/http/server/request-stats.ts";
import type { StoreStats } from "../../../io/storage/metered-object-store.ts";
import { type Clock, POLL_TICK_MS, type Timer } from "../../../lib/clock.ts";
import { DurationHistogram, DurationWindow } from "../../../lib/telemetry/duration-histogram.ts";
import type { StreamStats } from "../../../services/streams/stats/stream-stats.ts";

/** Time between two activity samples. */
export const ACTIVITY_SAMPLE_MS = 2000;
/** The number of samples retained: ten minutes' worth. */
export const ACTIVITY_SAMPLES_MAX = 300;
/** How often the event loop delay is measured while there are appends or reads. Without any, it shares the wake-ups of the polls. */
const EVENT_LOOP_PROBE_MS = 100;

/** Monotonically increasing counters. */
interface Counts {
  readonly appends: number;
  readonly appendRecords: number;
  readonly appendBytes: number;
  readonly reads: number;
  readonly readRecords: number;
  readonly readBytes: number;
  readonly refused: number;
  readonly failed: number;
  readonly storeReads: number;
  readonly storeWrites: number;
}

/** Counts and durations since the previous sample. A duration is null if nothing was measured. */
export interface ActivitySample extends Counts {
  /** The wall-clock time at which the sample ended. */
  readonly atMs: number;
  /** The sample's duration, which exceeds the interval if the event loop stalled. */
  readonly spanMs: number;
  readonly appendP50Ms: number | null;
  readonly appendP99Ms: number | null;
  readonly appendMaxMs: number | null;
  readonly readP50Ms: number | null;
  readonly readP99Ms: number | null;
  readonly readMaxMs: number | null;
  /** The longest event loop delay during the sample. */
  readonly eventLoopDelayMs: number;
}

/** The drift between the wall and monotonic clocks at which their offset is recomputed. */
const DRIFT_MS_MAX = 1000;

export class ActivitySampler {
  /** All event loop delays since startup. */
  readonly eventLoopDelays = new DurationHistogram();
  readonly #clock: Clock;
  readonly #streams: StreamStats;
  readonly #traffic: readonly RequestStats[];
  readonly #appends: DurationWindow;
  readonly #reads: DurationWindow;
  /** `atMs` is monotonic. Oldest first. */
  #samples: ActivitySample[] = [];
  /** The totals at the end of the last sample. */
  #last: Counts;
  #sampledMs: number;
  #delayMaxMs = 0;
  /** The wall clock minus the monotonic clock, used to timestamp samples. */
  #offsetMs: number;
  #timer: Timer | null = null;

  constructor(
    clock: Clock,
    streams: StreamStats,
    traffic: readonly RequestStats[],
    private readonly store: () => StoreStats | null = () => null,
  ) {
    this.#clock = clock;
    this.#streams = streams;
    this.#traffic = traffic;
    this.#appends = new DurationWindow(streams.appends);
    this.#reads = new DurationWindow(streams.reads);
    this.#last = this.#totals();
    this.#sampledMs = clock.monotonicMs();
    this.#offsetMs = clock.nowMs() - this.#sampledMs;
  }

  start(): void {
    this.#sampledMs = this.#clock.monotonicMs();
    this.#schedule();
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = null;
  }

  /** Returns the current time on the samples' time scale. */
  nowMs(): number {
    return this.toWallMs(this.#clock.monotonicMs());
  }

  /** Converts a monotonic time to whole wall-clock milliseconds. */
  toWallMs(monotonicMs: number): number {
    const offsetMs = this.#clock.nowMs() - this.#clock.monotonicMs();
    if (Math.abs(offsetMs - this.#offsetMs) > DRIFT_MS_MAX) this.#offsetMs = offsetMs;
    return Math.round(monotonicMs + this.#offsetMs);
  }

  /** Returns the samples that ended after `sinceMs`, or all of them if it is null or in the future, as after a clock step. */
  samples(sinceMs: number | null): readonly ActivitySample[] {
    const afterMs = sinceMs === null || sinceMs > this.nowMs() ? Number.NEGATIVE_INFINITY : sinceMs;
    return this.#samples.map((sample) => ({ ...sample, atMs: this.toWallMs(sample.atMs) })).filter(({ atMs }) => atMs > afterMs);
  }

  #schedule(): void {
    const probeMs = this.#isIdle() ? POLL_TICK_MS : EVENT_LOOP_PROBE_MS;
    const dueMs = this.#clock.monotonicMs() + probeMs;
    const probe = () => {
      const nowMs = this.#clock.monotonicMs();
      const delayMs = Math.max(0, nowMs - dueMs);
      this.eventLoopDelays.record(delayMs);
      this.#delayMaxMs = Math.max(this.#delayMaxMs, delayMs);
      // A probe that fires slightly early must not delay the sample by a whole probe interval.
      if (nowMs - this.#sampledMs >= ACTIVITY_SAMPLE_MS - probeMs / 2) this.#sample(nowMs);
      this.#schedule();
    };
    this.#timer = this.#clock.schedule(probeMs, probe, "poll");
  }

  /** True if the last sample had no appends or reads, and there has been none since. */
  #isIdle(): boolean {
    const sample = this.#samples.at(-1);
    const { appendCount, readCount } = this.#streams;
    return sample?.appends === 0 && sample.reads === 0 && appendCount === this.#last.appends && readCount === this.#last.reads;
  }

  #sample(nowMs: number): void {
    const totals = this.#totals();
    const appends = this.#appends.take();
    const reads = this.#reads.take();
    this.#samples.push({
      atMs: nowMs,
      spanMs: nowMs - this.#sampledMs,
      ...differences(totals, this.#last),
      appendP50Ms: appends.p50Ms,
      appendP99Ms: appends.p99Ms,
      appendMaxMs: appends.maxMs,
      readP50Ms: reads.p50Ms,
      readP99Ms: reads.p99Ms,
      readMaxMs: reads.maxMs,
      eventLoopDelayMs: this.#delayMaxMs,
    });
    if (this.#samples.length > ACTIVITY_SAMPLES_MAX) this.#samples.shift();
    this.#last = totals;
    this.#sampledMs = nowMs;
    this.#delayMaxMs = 0;
  }

  #totals(): Counts {
    const { appendCount, appendRecords, appendBytes, readCount, readRecords, readBytes } = this.#streams;
    const refused = this.#traffic.reduce((sum, { overloadCount }) => sum + overloadCount, 0);
    const failed = this.#traffic.reduce((sum, { failureCount }) => sum + failureCount, 0);
    const store = this.store();
    const storeReads = store === null ? 0 : store.read.durations.count + store.size.durations.count + store.list.durations.count;
    const storeWrites = store === null ? 0 : store.create.durations.count + store.delete.durations.count;
    return {
      appends: appendCount,
      appendRecords,
      appendBytes,
      reads: readCount,
      readRecords,
      readBytes,
      refused,
      failed,
      storeReads,
      storeWrites,
    };
  }
}

function differences(now: Counts, before: Counts): Counts {
  return {
    appends: now.appends - before.appends,
    appendRecords: now.appendRecords - before.appendRecords,
    appendBytes: now.appendBytes - before.appendBytes,
    reads: now.reads - before.reads,
    readRecords: now.readRecords - before.readRecords,
    readBytes: now.readBytes - before.readBytes,
    refused: now.refused - before.refused,
    failed: now.failed - before.failed,
    storeReads: now.storeReads - before.storeReads,
    storeWrites: now.storeWrites - before.storeWrites,
  };
}
