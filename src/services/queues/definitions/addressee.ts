/**
 * Writes the header that makes a record the job of only one of the queues that share a source, its addressee. Children, the jobs
 * of schedules and the copies that a redrive appends have it, and `core/intake/other-queues-jobs.ts` reads it. Pure.
 */
import { RECORD_HEADERS_MAX } from "../../../domain/limits.ts";
import type { NewRecord } from "../../../engine/records/record.ts";
import { ADDRESSEE_HEADER, PARENT_HEADER } from "../../../wire/jobs.ts";
import { textHeader } from "./record-headers.ts";

/** `queue` is a stored name. A record that has no room for another header stays a job of every queue. */
export function addressTo<Sent extends NewRecord>(queue: string, record: Sent): Sent {
  if (record.headers.length >= RECORD_HEADERS_MAX) return record;
  return { ...record, headers: [...record.headers, textHeader(ADDRESSEE_HEADER, queue)] };
}

export function isChild({ headers }: NewRecord): boolean {
  return headers.some(({ name }) => name === PARENT_HEADER);
}

/** Addresses the children among the records that are sent to a queue. */
export function addressChildren<Sent extends NewRecord>(queue: string, records: readonly Sent[]): readonly Sent[] {
  return records.map((record) => (isChild(record) ? addressTo(queue, record) : record));
}
