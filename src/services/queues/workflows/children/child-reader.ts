/**
 * Finds out whether and how child jobs have ended, for `watchers.ts`. It runs in the children's queue, and takes a child's end from
 * the last event of the child's output.
 *
 * If a child has ended without a result for a reason that its sender can fix, the end gets an error that says so.
 */
import { isPicoError, PicoError } from "../../../../lib/errors.ts";
import { MIB } from "../../../../lib/units.ts";
import { formatRef, type JobOrigin, refPrefixOf } from "../../../../wire/jobs.ts";
import type { QueueContext } from "../../core/context.ts";
import type { Intake } from "../../core/intake/intake.ts";
import { plainEvent, removedEvent } from "../../definitions/output-streams.ts";
import { wantsOutput } from "../../definitions/record-headers.ts";
import type { Outputs } from "../../results/outputs.ts";
import type { Position } from "../../state/entries/entry.ts";
import { toStorableEnd } from "./end-limits.ts";

const READ_BYTES_MAX = 4 * MIB;
/** The text of the last event of a job that was dropped as a duplicate. */
const DUPLICATE_END = removedEvent("duplicate").text;

export class ChildReader {
  constructor(
    private readonly context: QueueContext,
    private readonly intake: Intake,
    private readonly outputs: Outputs,
  ) {}

  /** Returns the JSON text of the child's end, or null if it has not ended. */
  async readEnd({ segmentId, offset, timestampMs }: JobOrigin): Promise<string | null> {
    const child = { segmentId, offset, timestampMs };
    try {
      // `page.end` is the event that has closed the output, or null while the output is open.
      const { page } = await this.outputs.read(child, null, 0, this.context.ended);
      if (page.end === DUPLICATE_END) return this.#explainDuplicate(child);
      return page.end === null ? null : toStorableEnd(page.end);
    } catch (error) {
      // There is no such job, or it has no output, or its output is damaged. Waiting would not help.
      const isPermanent = isPicoError(error) && ["not_found", "bad_request", "corrupt"].includes(error.code);
      if (!isPermanent) throw error;
      return plainEvent({ type: "removed", error: error.message }).text;
    }
  }

  /**
   * Explains why a child that was dropped as a duplicate has no result. A duplicate normally shares its original's output, and gets
   * this end only if the original has none.
   */
  #explainDuplicate(child: JobOrigin): string {
    const { queue, state } = this.context;
    const original = state.originalOf(child);
    if (original === null) return DUPLICATE_END;
    const error =
      `the job was dropped as a duplicate of ${formatRef(refPrefixOf(queue), original)}, which has no output to share, and may still run; ` +
      "send every job that has this id or unique name with output";
    return plainEvent({ type: "removed", error, outcome: "duplicate" }).text;
  }

  /**
   * Returns those of the children that have certainly not ended, so that the caller can skip `readEnd` for them. Most new children have
   * not, and this check costs far less. A child that is not returned may or may not have ended.
   */
  async findUnfinished(children: readonly JobOrigin[]): Promise<Set<JobOrigin>> {
    const { state } = this.context;
    const unfinished: JobOrigin[] = [];
    const withoutEntry = new Map<Position, JobOrigin>();
    for (const child of children) {
      const streamId = state.sourceIdOf(child.segmentId);
      // The child has ended, died or been redriven. Only `readEnd` can tell which.
      if (streamId === undefined || state.hasLeftSource(child)) continue;
      const entry = state.entries.find(streamId, child.offset);
      // An entry proves that the child is unfinished if it is this very job (it has the same timestamp), has an output, and has no result
      // yet. A child without an output is left to `readEnd`, which reports that as an error.
      if (entry === undefined) withoutEntry.set({ streamId, offset: child.offset }, child);
      else if (entry.sentAtMs === child.timestampMs && entry.traits?.hasOutput && entry.result === "none") unfinished.push(child);
    }
    return new Set([...unfinished, ...(await this.#findInSource(withoutEntry))]);
  }

  /**
   * For children without an entry: returns those that are really waiting in the source, with output, and that are not duplicates. The state
   * alone cannot tell. It reports any offset that the queue has not read as waiting, but after a restore that offset may be beyond the end
   * of the stream, or hold another job.
   */
  async #findInSource(children: ReadonlyMap<Position, JobOrigin>): Promise<JobOrigin[]> {
    if (children.size === 0) return [];
    const { cluster, records } = this.context;
    const tails = await cluster.knownTails([...new Set(children.keys().map(({ streamId }) => streamId))]);
    const positions = [...children.keys()].filter(({ streamId, offset }) => offset < (tails.get(streamId) ?? 0));
    positions.sort((left, right) => left.offset - right.offset);
    const found: JobOrigin[] = [];
    for (const [position, record] of await records.load(positions, READ_BYTES_MAX)) {
      const child = children.get(position);
      if (record === "missing" || record instanceof PicoError || record.timestampMs !== child?.timestampMs) continue;
      if (wantsOutput(record) && !this.intake.duplicates.repeatsIngestedJob(position.streamId, record)) found.push(child);
    }
    return found;
  }
}
