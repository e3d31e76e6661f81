/**
 * Reads the header that marks a record of the source as the replacement in a rerun. Only release 0.11.0 has appended such records. Pure.
 *
 * A queue skips a marked record unless it has committed that rerun. Programs copy headers from one job to another, and such a job must not
 * be skipped. So the mark names the id and the source of its own record, and a delivery, a lookup and a dead letter all leave it out.
 */

import type { NewRecord, RecordHeader, StoredRecord } from "../../../engine/records/record.ts";
import { tryParseBoundedJson } from "../../../wire/bounded-json.ts";
import { ADDRESSEE_HEADER, RERUN_HEADER } from "../../../wire/jobs.ts";
import { MESSAGE_HEADERS } from "../../../wire/queue-settings.ts";
import { headerText } from "./record-headers.ts";

/** The header's value is this, as JSON. */
export interface RerunMark {
  /** The id of the replacement's record. Each attempt at a rerun has its own. */
  readonly id: string;
  readonly source: string;
  /** The name and the id of the queue that reruns the job. */
  readonly queue: string;
  readonly queueId: number;
  /** When the attempt began. */
  readonly atMs: number;
  /** That of the replacement's record, which has it from the dead job. */
  readonly eventTimeMs?: number | undefined;
}

/** Returns null if the record has no mark, or has one that was made for a record with another id. */
export function rerunMarkOf(record: NewRecord): RerunMark | null {
  const text = headerText(record, RERUN_HEADER);
  if (text === null) return null;
  // Any sender can set a header of this name.
  const mark = tryParseBoundedJson(text) as RerunMark | null | undefined;
  return typeof mark?.atMs === "number" && mark.id === headerText(record, MESSAGE_HEADERS.messageId) ? mark : null;
}

/** Leaves out the headers that only say which queue runs the record: the mark of a rerun, and the addressee (`addressee.ts`). */
export function withoutMarks(record: StoredRecord): StoredRecord {
  if (!record.headers.some(isMark)) return record;
  return { ...record, headers: record.headers.filter((header) => !isMark(header)) };
}

function isMark({ name }: RecordHeader): boolean {
  return name === RERUN_HEADER || name === ADDRESSEE_HEADER;
}
