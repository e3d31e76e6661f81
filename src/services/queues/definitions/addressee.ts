/**
 * Writes the header that makes a record the job of only one of the queues that share a source, its addressee. Children, the jobs
 * of schedules and the copies that a redrive appends have it, and `core/intake/other-queues-jobs.ts` reads it. Its value is `[source, queue]`
 * as JSON. Pure.
 */
import { RECORD_HEADERS_MAX } from "../../../domain/limits.ts";
import type { NewRecord } from "../../../engine/records/record.ts";
import { ADDRESSEE_HEADER, PARENT_HEADER } from "../../../wire/jobs.ts";
import { textHeader } from "./record-headers.ts";

/** Both are stored names. */
export interface Addressee {
  readonly source: string;
  readonly queue: string;
}

export function formatAddressee({ source, queue }: Addressee): string {
  return JSON.stringify([source, queue]);
}

/** Whether the header's value names any queue of this source. */
export function isOfSource(value: string, source: string): boolean {
  return value.startsWith(`[${JSON.stringify(source)},`);
}

/** A record that has no room for another header stays a job of every queue. */
export function addressTo<Sent extends NewRecord>(addressee: Addressee, record: Sent): Sent {
  if (record.headers.length >= RECORD_HEADERS_MAX) return record;
  return { ...record, headers: [...record.headers, textHeader(ADDRESSEE_HEADER, formatAddressee(addressee))] };
}

export function isChild({ headers }: NewRecord): boolean {
  return headers.some(({ name }) => name === PARENT_HEADER);
}

/** Addresses the children among the records that are sent to a queue. */
export function addressChildren<Sent extends NewRecord>(addressee: Addressee, records: readonly Sent[]): readonly Sent[] {
  return records.map((record) => (isChild(record) ? addressTo(addressee, record) : record));
}
