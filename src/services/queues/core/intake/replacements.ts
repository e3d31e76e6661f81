/** Decides whether a record of the source replaces a dead job in a rerun of release 0.11.0, and whether this queue may run it. */
import type { StoredRecord } from "../../../../engine/records/record.ts";
import { originOf } from "../../definitions/record-headers.ts";
import { rerunMarkOf } from "../../definitions/rerun-mark.ts";
import type { QueueContext } from "../context.ts";

/** A rerun appends its record at once. This allows for the copying of a large payload, and for clocks that differ. */
const APPEND_DELAY_MS_MAX = 10 * 60_000;
const LATE_COPY = "the job has the header pico-rerun, but no rerun in this queue has made it; redrive it to run it from the start";

export type Replacement =
  | { readonly status: "committed" }
  /** Its rerun has failed, or is that of another queue on the same source. */
  | { readonly status: "skipped" }
  /** It becomes a dead letter without running. */
  | { readonly status: "invalid"; readonly error: string };

/** Returns null for an ordinary job, which includes one that a program has sent with the headers of a replacement. */
export function replacementOf({ state, queue, queueId }: QueueContext, streamId: number, record: StoredRecord): Replacement | null {
  const mark = rerunMarkOf(record);
  if (mark === null) return null;
  const rerun = state.reruns.findByReplacement(originOf({ record, segmentId: state.segmentIdOf(streamId) }));
  if (rerun !== undefined) return rerun.error === undefined ? { status: "committed" } : { status: "invalid", error: rerun.error };
  // A copy from Kafka usually has a time of its own.
  const hasOtherTime = record.eventTimeMs !== undefined && record.eventTimeMs !== mark.eventTimeMs;
  if (mark.source !== state.config.settings.source || hasOtherTime) return null;
  // The queue has been deleted and created again. It has lost the dead job, so this record may be all that is left of it.
  if (mark.queue === queue && mark.queueId !== queueId) return null;
  // A late record is probably from a program that replays the source. It may also be from a failed rerun, so it must not simply run.
  return record.timestampMs > mark.atMs + APPEND_DELAY_MS_MAX ? { status: "invalid", error: LATE_COPY } : { status: "skipped" };
}
