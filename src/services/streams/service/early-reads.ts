/**
 * Offers an append to readers on this node as soon as it is in the WAL, before it is durable. A reader that then writes something of its
 * own, in the same turn of the event loop, shares the append's WAL segment instead of waiting for a second one. A queue does that with the
 * lease of a job.
 *
 * This is the only way to get a record that is not durable. The reader must show nothing of it, except through a later write of its own to
 * this node's WAL, once that write is durable. `services/queues/core/intake/early-intake.ts` explains why that is safe.
 *
 * An offer is only a shortcut. The reader cannot rely on getting one, and finds the other records with ordinary reads.
 */

import type { Engine } from "../../../engine/engine.ts";
import { PackedRecords } from "../../../engine/records/packed-records.ts";
import { copyRecord, type StoredRecord } from "../../../engine/records/record.ts";
import { assert } from "../../../lib/assert.ts";
import { unavailable } from "../../../lib/errors.ts";
import { KIB } from "../../../lib/units.ts";
import type { StreamSession } from "../sessions/session.ts";
import type { SessionTable } from "../sessions/session-table.ts";
import type { RecordsSize } from "../stats/stream-stats.ts";
import type { AppendRequest } from "../stream-service.ts";

/** The reader's work delays the write of the append, so a larger append is not offered. */
export const OFFERED_RECORDS_MAX = 16;
export const OFFERED_BYTES_MAX = 64 * KIB;

/** The records of one append, which have the offsets `[from, end)`. */
export interface OfferedAppend {
  readonly streamId: number;
  readonly from: number;
  readonly end: number;
  /** Returns copies of the records. Call it before any await, and only in order to write something about them. */
  take(): StoredRecord[];
}

/** Must not throw. */
export type EarlyReader = (offer: OfferedAppend) => void;

export class EarlyReads {
  /** By stream id. */
  readonly #readers = new Map<number, Set<EarlyReader>>();

  constructor(
    private readonly table: SessionTable,
    private readonly engine: Pick<Engine, "cache" | "expectFollowUp">,
  ) {}

  /** The stream may be on any node, but only appends on this one are offered. Returns the function that ends the offers. */
  listen(streamId: number, reader: EarlyReader): () => void {
    const readers = this.#readers.get(streamId) ?? new Set();
    this.#readers.set(streamId, readers.add(reader));
    return () => {
      if (readers.delete(reader) && readers.size === 0) this.#readers.delete(streamId);
    };
  }

  /** Call it directly after the session has been given an append. `from` is where the session's assigned tail was before. */
  noteAppend(session: StreamSession, from: number, request: AppendRequest, size: RecordsSize): void {
    const readers = this.#readers.get(session.streamId);
    // A duplicate or a rejected append has not moved the tail.
    if (readers === undefined || session.nextOffset === from) return;
    // Behind an unfinished append, the stream is busy and its writes are shared anyway. Behind an open transaction, readers must wait.
    if (session.stableOffset !== from || !isSmallAndPlain(request, size)) return;
    const { streamId, nextOffset: end } = session;
    const offer = { streamId, from, end, take: () => this.#take(session, from, end) };
    // The readers make appends of their own, so they run once this one has returned. The WAL seals its segment only at the end of the turn.
    void Promise.resolve().then(() => {
      for (const reader of readers) reader(offer);
    });
  }

  /** Whether the stream's record before the offset `end` is in this node's WAL, and not durable yet. */
  isBeingWritten(streamId: number, end: number): boolean {
    const session = this.table.byId(streamId);
    return session !== undefined && session.log.durableOffset < end && end <= session.nextOffset;
  }

  /** Waits for as long as `isBeingWritten`, or returns null. Rejects with `unavailable` if the WAL stalls or fails. */
  whenDurableBelow(streamId: number, end: number): Promise<void> | null {
    const session = this.table.byId(streamId);
    if (session === undefined || !this.isBeingWritten(streamId, end)) return null;
    // The WAL's own error speaks of the append, which the caller must not show.
    return session.whenSettled().catch(() => Promise.reject(unavailable("the write-ahead log is not accepting writes")));
  }

  /** The records are in the WAL's open segment, whose buffer is reused, so no view of it may be kept. */
  #take({ log }: StreamSession, from: number, end: number): StoredRecord[] {
    const { cache } = this.engine;
    this.engine.expectFollowUp();
    const records: StoredRecord[] = [];
    for (let index = cache.findBatch(log, from); index < log.batchCount && records.length < end - from; index++) {
      for (const record of cache.batch(log, index).records(from)) records.push(copyRecord(record));
    }
    assert(records[0]?.offset === from && records.length === end - from, "the log cache has the records of an offered append");
    return records;
  }
}

/** A Kafka batch may be compressed or part of a transaction, and the copy of a stream may have gaps. */
function isSmallAndPlain({ records, kafka, copy }: AppendRequest, { count, bytes }: RecordsSize): boolean {
  if (count > OFFERED_RECORDS_MAX || bytes > OFFERED_BYTES_MAX || kafka !== undefined || copy !== undefined) return false;
  // Of the packed batches, only those from Kafka have create times.
  return !(records instanceof PackedRecords) || records.batches.every(({ createTimes }) => createTimes === null);
}
