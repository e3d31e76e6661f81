/**
 * The stored form of private jobs. A private job repeats an earlier one, as after a rerun. It is not a new event. It is kept out of the
 * source, where tables, groups and other queues would count it again. Pure.
 *
 * A queue's private jobs are the records of the hidden stream `private {queue id in base 36}-0`. Each has the form of a dead letter, and
 * runs as a dead letter does that has been redriven in place. It has no position in the source, so its origin is a serial number in a
 * segment that no topic has.
 */
import type { NewRecord } from "../../../engine/records/record.ts";
import { PRIVATE_STREAM_PREFIX } from "../../../metadata/state/entries.ts";
import type { JobOrigin } from "../../../wire/jobs.ts";
import { type DeadLetterSender, toDeadLetter } from "./record-headers.ts";

/** Is part of references, so it is permanent. */
export const PRIVATE_SEGMENT_ID = 100_000_000;

export function privateStreamName(queueId: number): string {
  return `${PRIVATE_STREAM_PREFIX}${queueId.toString(36)}-0`;
}

/** Returns null for the name of any other stream. */
export function queueIdOfPrivateStream(name: string): number | null {
  return name.startsWith(PRIVATE_STREAM_PREFIX) ? Number.parseInt(name.slice(PRIVATE_STREAM_PREFIX.length), 36) : null;
}

export function privateOrigin(serial: number, nowMs: number): JobOrigin {
  return { segmentId: PRIVATE_SEGMENT_ID, offset: serial, timestampMs: Math.floor(nowMs) };
}

export function toPrivateRecord(sender: DeadLetterSender, job: NewRecord, { segmentId, offset, timestampMs }: JobOrigin): NewRecord {
  const record = toDeadLetter(sender, { record: { ...job, offset, timestampMs }, segmentId }, 0, { error: "", failedStep: undefined });
  return job.isReference === true ? { ...record, isReference: true } : record;
}
