/** Record types, as appended and as read. A null body is a tombstone and differs from an empty body. */

export interface RecordHeader {
  readonly name: string;
  readonly value: Uint8Array | null;
}

export interface NewRecord {
  readonly key: Uint8Array | null;
  /** Ordered, and may contain duplicates. At most `RECORD_HEADERS_MAX`. */
  readonly headers: readonly RecordHeader[];
  readonly body: Uint8Array | null;
  /** Present if the record refers to a payload, and its body is the claim check. Only the server sets it. */
  readonly isReference?: true;
  /** The time that its sender gave the record, in Unix ms. Kafka calls it the create time. */
  readonly eventTimeMs?: number | undefined;
}

export interface StoredRecord extends NewRecord {
  /** Position in the stream, from 0. */
  readonly offset: number;
  /** Server time of the append, in Unix ms. Never decreases within a stream. */
  readonly timestampMs: number;
}

export function hasEventTime({ eventTimeMs }: NewRecord): boolean {
  return eventTimeMs !== undefined;
}

/** Returns the highest event time, or 0 if there is no higher one. */
export function latestEventTimeMs(records: readonly NewRecord[]): number {
  return records.reduce((latestMs, { eventTimeMs = 0 }) => Math.max(latestMs, eventTimeMs), 0);
}

/** Returns a record that shares no memory with the original's buffer. It has `body` instead of its own, if that is given. */
export function copyRecord(record: StoredRecord, body: Uint8Array | null = copyBytes(record.body)): StoredRecord {
  const headers = record.headers.map(({ name, value }) => ({ name, value: copyBytes(value) }));
  return { ...record, key: copyBytes(record.key), headers, body };
}

function copyBytes(bytes: Uint8Array | null): Uint8Array | null {
  return bytes === null ? null : new Uint8Array(bytes);
}
