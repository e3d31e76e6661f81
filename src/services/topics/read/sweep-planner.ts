/**
 * Plans the sweeps of readers that are behind in many segments, and keeps them between their pages.
 *
 * A sweep only chooses among readable segments, so losing one affects no key's order. A reader without one starts at a random segment,
 * so that none starves even if every page goes to another node.
 */
import { LruMap } from "../../../lib/collections/lru-map.ts";
import type { Random } from "../../../lib/random.ts";
import { KIB } from "../../../lib/units.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import type { PageLimits } from "../segments/merge-runs.ts";
import type { PageDispatcher } from "./page-dispatcher.ts";
import type { ReadableSegment } from "./progress.ts";
import { type Backlog, CONCURRENT_TURNS, countOffsets, Sweep, sampleOf } from "./sweep.ts";
import { type BacklogSample, type SegmentBacklog, turnBytesOf } from "./turn-size.ts";

/** The turns of all sweeps that are kept. Each takes up to about 150 bytes. */
const TURNS_MAX = 32_768;
const SAMPLE_LIMITS = { recordsMax: 16, bytesMax: 16 * KIB, isStrict: false };

export interface SweepPlannerDeps {
  readonly random: Random;
  readonly metadata: Pick<Metadata, "databaseNowMs">;
}

/** Where a reader is, and the limits of its pages. */
export interface SweepRequest extends PageLimits {
  readonly topicId: number;
  readonly readable: readonly ReadableSegment[];
  readonly dispatcher: PageDispatcher;
}

export class SweepPlanner {
  /** Oldest first, so that a reader stays with its sweep when a later one contains it too. */
  readonly #sweeps = new Set<Sweep>();
  /** The same sweeps by their last use, weighted by the turns that each had at first. */
  readonly #byLastUse = new LruMap<Sweep, null>(TURNS_MAX, (sweep) => this.#sweeps.delete(sweep));

  constructor(private readonly deps: SweepPlannerDeps) {}

  /** Returns a sweep that contains the reader, or null if it should read all segments together. */
  async sweepFor(request: SweepRequest): Promise<Sweep | null> {
    const { readable } = request;
    const sweep = this.#find(request);
    if (sweep === null) return this.#plan(request, Math.floor(this.deps.random.fraction() * readable.length));
    // A sweep that an earlier reader has left may be too long for a new one, now that retention has come closer.
    const isAtTrimPoints = readable.every(({ entry, from }) => entry.settings.retention !== undefined && from === entry.startOffset);
    return isAtTrimPoints ? this.#replace(sweep, request) : sweep;
  }

  async renewIfFinished(sweep: Sweep, request: SweepRequest): Promise<void> {
    if (!sweep.contains(request.readable)) await this.#replace(sweep, request);
  }

  /** The new sweep has the same order, so that no segment waits for two sweeps. */
  #replace(sweep: Sweep, request: SweepRequest): Promise<Sweep | null> {
    this.#forget(sweep);
    const firstIndex = request.readable.findIndex(({ entry }) => entry.streamId >= sweep.firstStreamId);
    return this.#plan(request, Math.max(0, firstIndex));
  }

  #find({ topicId, readable }: SweepRequest): Sweep | null {
    for (const sweep of this.#sweeps) {
      if (sweep.topicId !== topicId || !sweep.contains(readable)) continue;
      this.#byLastUse.touch(sweep);
      return sweep;
    }
    return null;
  }

  async #plan(request: SweepRequest, firstIndex: number): Promise<Sweep | null> {
    const { topicId, readable, dispatcher, recordsMax, bytesMax } = request;
    const backlogs = await this.#findBacklogs([...readable.slice(firstIndex), ...readable.slice(0, firstIndex)], dispatcher);
    const [first] = backlogs;
    if (first === undefined || backlogs.length <= CONCURRENT_TURNS) return null;
    const sample = await this.#readSample(first, dispatcher);
    if (sample === null) return null;
    // Only a read of all segments can be up to date, so a reader of busy segments must get one when it is close.
    const offsetCount = countOffsets(backlogs);
    if (offsetCount <= recordsMax && (offsetCount * sample.bytes) / sample.offsetCount <= bytesMax) return null;
    // Another reader may have planned one meanwhile.
    return this.#find(request) ?? this.#keep(new Sweep(topicId, first.streamId, backlogs, sample, turnBytesOf(backlogs, sample, request)));
  }

  /** Leaves out the segments that are up to date or cannot be reached. */
  async #findBacklogs(segments: readonly ReadableSegment[], dispatcher: PageDispatcher): Promise<SegmentBacklog[]> {
    const parts = segments.map(({ entry }) => ({ streamId: entry.streamId }));
    const results = await dispatcher.send("locate", { parts, sinceMs: null });
    return segments.flatMap(({ entry, from }, at) => {
      const result = results[at];
      return result?.kind === "done" && result.value.offset > from
        ? [{ entry, streamId: entry.streamId, from, tail: result.value.offset }]
        : [];
    });
  }

  /** Returns null if the read fails. The page's own read reports that. */
  async #readSample({ streamId, from }: Backlog, dispatcher: PageDispatcher): Promise<BacklogSample | null> {
    const parts = [{ streamId, from }];
    const [result] = await dispatcher.send("read", { parts, ...SAMPLE_LIMITS });
    if (result?.kind !== "done") return null;
    const { records, next = from + records.length } = result.value;
    const nowMs = this.deps.metadata.databaseNowMs();
    return { ...sampleOf(records, next - from), ageMs: nowMs - (records[0]?.timestampMs ?? nowMs) };
  }

  #keep(sweep: Sweep): Sweep {
    this.#sweeps.add(sweep);
    this.#byLastUse.set(sweep, null, sweep.turnCount);
    return sweep;
  }

  #forget(sweep: Sweep): void {
    this.#byLastUse.delete(sweep);
    this.#sweeps.delete(sweep);
  }
}
