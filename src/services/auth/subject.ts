/** Stamps the subject of a signed token on records. Every path from a client's bytes to a stream passes through here, except Kafka's. */

import { CLAIMED_SUBJECT_HEADER, isSubjectHeader, SUBJECT_HEADER } from "../../domain/auth/subject-header.ts";
import { BATCH_RECORDS_MAX, RECORD_HEADERS_MAX } from "../../domain/limits.ts";
import { type NewRecords, PackedRecords } from "../../engine/records/packed-records.ts";
import type { NewRecord, RecordHeader } from "../../engine/records/record.ts";
import { assert } from "../../lib/assert.ts";
import { ByteReader, utf8Encoder } from "../../lib/bytes.ts";
import { invalidBody } from "../../lib/errors.ts";

/** Renames any subject header that the records have, and adds one with `subject` unless that is null. Throws `bad_request`. */
export function stampSubject<Sent extends NewRecord>(records: readonly Sent[], subject: string | null): readonly Sent[] {
  if (subject === null && !records.some(claimsSubject)) return records;
  const stamp = subject === null ? [] : [{ name: SUBJECT_HEADER, value: utf8Encoder.encode(subject) }];
  return records.map((record) => {
    if (record.headers.length + stamp.length > RECORD_HEADERS_MAX) {
      throw invalidBody(`a record has ${record.headers.length} headers, which leaves no room for the token's subject; send fewer`);
    }
    return { ...record, headers: [...record.headers.map(renameSubject), ...stamp] };
  });
}

/** Like `stampSubject`, for records that have only a body. */
export function stampSubjectOnBodies(records: NewRecords, subject: string | null): NewRecords {
  if (subject === null) return records;
  // The subject can be a hundred times as long as a record.
  if (records.length > BATCH_RECORDS_MAX) {
    throw invalidBody(`body has ${records.length} records, the limit for a token with a subject is ${BATCH_RECORDS_MAX}; send fewer`);
  }
  return stampSubject(records instanceof PackedRecords ? unpackBodies(records) : records, subject);
}

function claimsSubject({ headers }: NewRecord): boolean {
  return headers.some(({ name }) => isSubjectHeader(name));
}

function renameSubject(header: RecordHeader): RecordHeader {
  return isSubjectHeader(header.name) ? { name: CLAIMED_SUBJECT_HEADER, value: header.value } : header;
}

function unpackBodies({ batches }: PackedRecords): NewRecord[] {
  return batches.flatMap(({ length, meta, bodies, isPlain, createTimes }) => {
    assert(isPlain && createTimes === null, "the records have only bodies");
    const items = new ByteReader(meta);
    let end = 0;
    return Array.from({ length }, () => {
      const start = end;
      // A meta item is the timestamp's delta, and the body's length plus one.
      items.varint();
      end += items.varint() - 1;
      return { key: null, headers: [], body: bodies.subarray(start, end) };
    });
  });
}
