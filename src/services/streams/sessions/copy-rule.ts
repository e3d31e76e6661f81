/**
 * Decides whether a part of another stream may be appended, and at which offsets and times. Pure.
 *
 * Invariant: a part is written only if it starts where the previous one ended, so no record is stored twice. That position is the tail
 * if the records keep their offsets, and otherwise the epoch of the copy's producer.
 */
import type { AppendRun } from "../../../engine/wal/append-entries.ts";
import { PicoError } from "../../../lib/errors.ts";
import type { CopyTerms } from "../stream-service.ts";
import { type ProducerRule, reject } from "./producer-rule.ts";

/** A timestamp of 0 would mean that the stream has never had an offset. */
const TIMESTAMP_MS_MIN = 1;

export const copyRule: ProducerRule = (state, { copy, producer }) => {
  if (copy === undefined) return null;
  const { from, next, keepsOffsets } = copy;
  const known = producer === null ? undefined : state.producer(producer.producerId);
  const position = keepsOffsets ? state.nextOffset : Number(known?.producerEpoch ?? 0);
  if (position === from) return from === next ? { kind: "duplicate", lastSeq: null } : null;
  const what = keepsOffsets ? "the tail" : "the producer's position in the original";
  return reject(new PicoError("match_failed", `${what} is ${position}, not ${from}; continue from there`, { tail: position }));
};

/** `nowMs` is the timestamp that an ordinary append would get. No record gets a later one, or an earlier one than its predecessor. */
export function placeRuns(
  { keepsOffsets, runs }: CopyTerms,
  tail: { readonly nextOffset: number; readonly lastTimestampMs: number },
  nowMs: number,
): AppendRun[] {
  let { nextOffset } = tail;
  let timestampMs = Math.max(tail.lastTimestampMs, TIMESTAMP_MS_MIN);
  return runs.map((run) => {
    // Sweeps look for a reference only in the period of its ticket, so it cannot keep its time.
    const keepsTime = keepsOffsets && !run.hasReferences;
    timestampMs = keepsTime ? Math.min(nowMs, Math.max(timestampMs, run.timestampMs)) : nowMs;
    const offset = keepsOffsets ? run.offset : nextOffset;
    nextOffset = offset + run.records.length;
    return { offset, timestampMs, records: run.records };
  });
}
