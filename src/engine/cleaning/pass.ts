/**
 * One pass of the cleaner over one stream. It reads the new records to find the latest of each key, and then copies the survivors among
 * the old base and the new records, at their offsets, into the batches of a new base.
 *
 * Invariants:
 * - A record is dropped only if a later one with its key lies below the new base's end, or if it is an expired tombstone.
 * - The record just below that end is never dropped. It may be the stream's last, which some Kafka programs wait for before they start.
 * - The batches cover every offset from the trim point to that end, so a missing object is never taken for a gap.
 */

import type { TrafficMeter } from "../../domain/memory/memory-governor.ts";
import type { TimeSlicer } from "../../lib/async/time-slicer.ts";
import { isPicoError } from "../../lib/errors.ts";
import type { Random } from "../../lib/random.ts";
import { KIB } from "../../lib/units.ts";
import type { StreamEntry } from "../../metadata/state/entries.ts";
import { COMPRESSIONS } from "../kafka-batch/compression.ts";
import { unwrapBatch } from "../kafka-batch/wrapping.ts";
import type { PageBuilder, PageSlice } from "../read/page-builder.ts";
import type { StreamReader } from "../read/stream-reader.ts";
import type { RecordBatchView, RecordCursor } from "../records/record-batch-view.ts";
import { SparseBatchWriter } from "../records/sparse-batch-writer.ts";
import { LatestRecords } from "./latest-records.ts";

const PAGE_BYTES = 256 * KIB;
/** Hashing or copying a record takes about as long as copying this many bytes. */
const RECORD_WORK_BYTES = 256;

export interface CleaningPlan {
  readonly entry: StreamEntry;
  /** Where the new base ends, unless the new keys are too many. At least the end of the old base, and at most the uploaded tail. */
  readonly endOffset: number;
  /** Whether the tombstones that the old base has marked have been kept for long enough. */
  readonly dropsTombstones: boolean;
  /** The stored size of the records that the pass reads. */
  readonly sizeBytes: number;
}

export interface PassDeps {
  readonly reader: Pick<StreamReader, "read">;
  readonly random: Random;
  readonly pace: TimeSlicer;
  readonly memory: TrafficMeter | undefined;
  readonly keysMax: number;
  /** Takes the batches of the new base. */
  readonly emit: (batch: RecordBatchView) => void;
  /** Awaited after each page. Rejects to abort the pass. */
  readonly afterPage: () => Promise<void>;
}

export interface PassResult {
  readonly endOffset: number;
  readonly hasTombstones: boolean;
  readonly removedRecords: number;
  readonly bytesRead: number;
}

export class CleaningPass {
  readonly #tombstonesFrom: number;
  #hasTombstones = false;
  /** Counts only those of the old base. */
  #removedRecords = 0;
  #bytesRead = 0;

  constructor(
    private readonly deps: PassDeps,
    private readonly plan: CleaningPlan,
  ) {
    this.#tombstonesFrom = plan.dropsTombstones ? (plan.entry.base?.tombstones?.offset ?? 0) : 0;
  }

  /** Throws what a read throws, except for `offset_gone`. */
  async run(): Promise<PassResult> {
    const { keysMax, random, emit } = this.deps;
    const { startOffset, base } = this.plan.entry;
    const latest = new LatestRecords(Math.max(startOffset, base?.endOffset ?? 0), this.plan.endOffset, keysMax, random);
    try {
      const index = (cursor: RecordCursor) => latest.add(cursor);
      await this.#scan(latest.from, latest, (slice) => forEachRecord(unwrapped(slice), index));
      const writer = new SparseBatchWriter(startOffset, emit);
      await this.#scan(startOffset, latest, (slice) => this.#copy(slice, latest, writer), true);
      writer.finish(latest.end);
      return {
        endOffset: latest.end,
        hasTombstones: this.#hasTombstones,
        removedRecords: this.#removedRecords + latest.supersededCount,
        bytesRead: this.#bytesRead,
      };
    } finally {
      latest.free();
    }
  }

  /** Visits the records from `from` to the end of the new ones. */
  async #scan(from: number, latest: LatestRecords, visit: (slice: PageSlice) => void, skipsSuperseded = false): Promise<void> {
    const { pace, memory, afterPage } = this.deps;
    for (let next = from; next < latest.end; ) {
      const page = await this.#read(next, latest.end);
      if (typeof page === "number") {
        next = page;
        continue;
      }
      for (const slice of page.slices) {
        visit(slice);
        const pause = pace.step(slice.batch.byteLength + slice.batch.recordCount * RECORD_WORK_BYTES);
        if (pause !== null) await pause;
      }
      this.#bytesRead += page.sizeBytes;
      memory?.noteTraffic(page.sizeBytes);
      await afterPage();
      const wanted = skipsSuperseded ? latest.nextLatest(page.next) : page.next;
      // A short jump would only end the read-ahead.
      next = wanted - page.next > page.next - next ? wanted : page.next;
    }
  }

  /** Returns the new trim point if retention has overtaken the pass. */
  async #read(from: number, end: number): Promise<PageBuilder | number> {
    const { reader, pace } = this.deps;
    try {
      const page = reader.read(this.plan.entry, { from, end, recordsMax: 0, bytesMax: PAGE_BYTES, wrappedCodecs: COMPRESSIONS });
      return page instanceof Promise ? await pace.idle(page) : page;
    } catch (error) {
      if (isPicoError(error, "offset_gone") && typeof error.details.start === "number") return error.details.start;
      throw error;
    }
  }

  #copy(slice: PageSlice, latest: LatestRecords, writer: SparseBatchWriter): void {
    if (latest.nextLatest(slice.from) >= slice.to) return;
    const slices = unwrapped(slice);
    let isWhole = slice.batch.wrapped !== null;
    if (isWhole) {
      forEachRecord(slices, (cursor) => {
        isWhole &&= this.#survives(cursor, latest);
      });
    }
    if (isWhole) writer.addWrapped(slice.batch);
    forEachRecord(slices, (cursor) => {
      if (isWhole || this.#survives(cursor, latest)) {
        this.#hasTombstones ||= canExpire(cursor, latest);
        if (!isWhole) writer.add(cursor);
      } else if (cursor.offset < latest.from) this.#removedRecords += 1;
    });
  }

  #survives(cursor: RecordCursor, latest: LatestRecords): boolean {
    return !(cursor.offset < this.#tombstonesFrom && canExpire(cursor, latest)) && latest.isLatest(cursor);
  }
}

/** Whether the record is a tombstone that does not end the base. The retention of one that does starts with a later pass. */
function canExpire({ keyLength, bodyLength, offset }: RecordCursor, { end }: LatestRecords): boolean {
  return keyLength >= 0 && bodyLength < 0 && offset < end - 1;
}

function unwrapped(slice: PageSlice): readonly PageSlice[] {
  if (slice.batch.wrapped === null) return [slice];
  return unwrapBatch(slice.batch).map((batch) => ({ batch, from: batch.baseOffset, to: batch.endOffset }));
}

function forEachRecord(slices: readonly PageSlice[], visit: (cursor: RecordCursor) => void): void {
  for (const { batch, from, to } of slices) {
    const cursor = batch.cursorAt(from);
    do visit(cursor);
    while (cursor.offset + 1 < to && cursor.next());
  }
}
