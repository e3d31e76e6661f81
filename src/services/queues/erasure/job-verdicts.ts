/**
 * Decides whether the job of an output or of steps is erased. Its key is normally stored with them. If it is not, as for those of release
 * 0.11.0, the job is erased if a dead letter or a kept job says so, or if its record has left a gap that nothing else can have made.
 */
import { type CopyOrigins, UNKNOWN_ORIGINS } from "../../../domain/copy-origins.ts";
import { tableExportOf } from "../../../metadata/apply/table-scope.ts";
import { intactFromOf } from "../../../metadata/state/thinned-base.ts";
import type { JobOrigin } from "../../../wire/jobs.ts";
import { erasedEndOf, type QueueContext } from "../core/context.ts";
import type { DeadLetterIndex } from "../dead-letters/lookup-index.ts";
import { PRIVATE_SEGMENT_ID } from "../definitions/private-jobs.ts";
import type { Position } from "../state/entries/entry.ts";
import { bytesOfJobKey, type JobKey, originsOfJobKey } from "../state/format/job-key.ts";
import type { ErasedJobTest } from "./erased-job-test.ts";

/**
 * - `running`: the job is erased, but its worker may still finish it. That happens only in the compacted part of a source.
 * - `unknown`: nothing shows the job's key any longer.
 */
export type Verdict = "erased" | "running" | "stays" | "unknown";

export class JobVerdicts {
  #isDeadLetter: Promise<(first: JobOrigin) => boolean> | null = null;

  constructor(
    private readonly context: QueueContext,
    private readonly letters: DeadLetterIndex,
    private readonly erased: ErasedJobTest,
  ) {}

  /** Rules most jobs out without a wait. */
  mayHaveErasedKey(jobKey: JobKey): boolean {
    return jobKey === undefined || (jobKey !== null && this.erased.hasKey(bytesOfJobKey(jobKey)));
  }

  async of(origin: JobOrigin, jobKey: JobKey): Promise<Verdict> {
    const { state } = this.context;
    if (jobKey === null || !this.mayHaveErasedKey(jobKey)) return "stays";
    // The erased jobs have been cancelled, so this copy has been appended after the request.
    if (state.entries.findCopy(origin) !== undefined || state.deferred.findCopy(origin) !== undefined) return "stays";
    return jobKey === undefined ? this.#withoutKey(origin) : this.#withErasedKey(origin, bytesOfJobKey(jobKey), originsOfJobKey(jobKey));
  }

  async #withErasedKey(origin: JobOrigin, key: Uint8Array, earlier: CopyOrigins): Promise<Verdict> {
    const { state, records } = this.context;
    if (!(await this.erased.covers(origin, key, earlier))) return "stays";
    const position = state.firstPositionOf(origin);
    if (position === null || !state.hasJobAt(position)) return "erased";
    const record = await records.loadOne(position);
    if (record === null) return "running";
    // With another time, the job is one of a later source with the same name.
    return origin.segmentId === PRIVATE_SEGMENT_ID || record.timestampMs === origin.timestampMs ? "stays" : "erased";
  }

  async #withoutKey(origin: JobOrigin): Promise<Verdict> {
    const { state, records } = this.context;
    const position = state.firstPositionOf(origin);
    const entry = position === null ? undefined : state.entries.find(position.streamId, position.offset);
    if (entry?.sentAtMs === origin.timestampMs || !(await this.erased.covers(origin, null, UNKNOWN_ORIGINS))) return "stays";
    if (await this.erased.names(origin)) return "erased";
    if (position !== null && state.isSource(position.streamId) && !state.isRemoved(position)) {
      const record = await records.loadOne(position);
      // The record of a job that is erased only as a copy is still there.
      if (record?.timestampMs === origin.timestampMs) return (await this.#isErasedCopy(origin, record.key)) ? "erased" : "stays";
      if (record === null && this.#isGapOfErasure(origin, position)) return "erased";
    }
    this.#isDeadLetter ??= this.letters.remainingJobs();
    return (await this.#isDeadLetter)(origin) ? "stays" : "unknown";
  }

  async #isErasedCopy(origin: JobOrigin, key: Uint8Array | null): Promise<boolean> {
    return key !== null && this.erased.hasKey(key) && (await this.#withErasedKey(origin, key, UNKNOWN_ORIGINS)) === "erased";
  }

  #isGapOfErasure(origin: JobOrigin, { streamId, offset }: Position): boolean {
    const { state, view } = this.context;
    const stream = view.streamById(streamId);
    if (
      stream === null ||
      offset >= erasedEndOf(stream) ||
      origin.timestampMs < stream.createdAtMs ||
      state.isRemoved({ streamId, offset })
    )
      return false;
    if (offset >= Math.max(intactFromOf(stream), stream.base?.endOffset ?? 0)) return true;
    // Thinning and compaction leave gaps too, but neither runs during an erasure.
    const erasure = tableExportOf(view, stream.segment?.topicId ?? streamId)?.erasure;
    const end = state.history.find(origin);
    return erasure !== undefined && end?.outcome === "cancelled" && end.endedAtMs >= erasure.startedAtMs;
  }
}
