/**
 * Size retention for sealed topic segments. Their limits (`ancestor-limits.ts`) fall as their descendants grow, so they are checked
 * again after an append to their topic on this node, and after any commit, which is how appends on other nodes become visible.
 */
import type { Engine } from "../../../engine/engine.ts";
import { TimeSlicer } from "../../../lib/async/time-slicer.ts";
import type { Clock } from "../../../lib/clock.ts";
import type { SegmentEntry } from "../../../metadata/state/entries.ts";
import type { View } from "../../../metadata/state/view.ts";
import { limitsOfSegments } from "./ancestor-limits.ts";
import { type RetentionSchedule, TRIM_INTERVAL_MS_MIN, type Watch } from "./schedule.ts";

/** Most commits have nothing to do with a given topic, so they lead to a check less promptly than its appends. */
const AFTER_COMMIT_MS = 15_000;

export interface SealedSegmentsDeps {
  readonly clock: Clock;
  readonly view: View;
  readonly engine: Pick<Engine, "findBySize">;
  readonly schedule: RetentionSchedule;
  /** Returns the durable tail of a stream, or the committed one if another node owns it. */
  readonly tailOf: (entry: SegmentEntry) => Promise<number>;
}

export class SealedSegments {
  /** The limits of each topic's segments, by topic id and size limit. Valid for one round of checks. */
  readonly #limits = new Map<string, Promise<ReadonlyMap<number, number>>>();
  /** The segments that still had records at their last check and are not due for another, by topic id. */
  readonly #resting = new Map<number, Set<Watch>>();

  constructor(private readonly deps: SealedSegmentsDeps) {}

  /** Call before each round of checks. */
  forgetLimits(): void {
    this.#limits.clear();
  }

  /** Returns the segment's part of the topic's size limit. Throws the same errors as a read. */
  async limitOf({ segment: { topicId, segmentId, seal }, startOffset }: SegmentEntry, bytes: number): Promise<number> {
    if (startOffset >= (seal?.finalOffset ?? 0)) return 0;
    const key = `${topicId} ${bytes}`;
    const limits = this.#limits.get(key) ?? this.#measureTopic(topicId, bytes);
    this.#limits.set(key, limits);
    return (await limits).get(segmentId) ?? bytes;
  }

  #measureTopic(topicId: number, bytes: number): Promise<ReadonlyMap<number, number>> {
    const { clock, view, engine, tailOf } = this.deps;
    const slices = new TimeSlicer(clock);
    return limitsOfSegments([...view.topics.segmentsOf(topicId)], bytes, async (entry, bytesMax) => {
      await slices.step(0);
      if (entry.startOffset === entry.segment.seal?.finalOffset) return 0;
      const tail = await tailOf(entry);
      return tail <= entry.startOffset ? 0 : (await engine.findBySize(entry, tail, bytesMax)).keptBytes;
    });
  }

  /** Call after the check of a sealed segment that keeps records. An append that the check missed is followed by a commit. */
  noteChecked(watch: Watch, topicId: number): void {
    this.#resting.set(topicId, (this.#resting.get(topicId) ?? new Set<Watch>()).add(watch));
  }

  /** Call after an append to the topic. */
  noteChange(topicId: number, delayMs = TRIM_INTERVAL_MS_MIN): void {
    const { clock, schedule } = this.deps;
    for (const watch of this.#resting.get(topicId) ?? []) schedule.checkBy(watch, clock.monotonicMs() + delayMs);
    this.#resting.delete(topicId);
  }

  /** Call after a commit, a split or a merge. */
  noteCommit(): void {
    for (const topicId of this.#resting.keys()) this.noteChange(topicId, AFTER_COMMIT_MS);
  }
}
