/** Reads a stream page by page for a pass of the cleaner, and shares the event loop meanwhile. */
import type { TrafficMeter } from "../../domain/memory/memory-governor.ts";
import type { TimeSlicer } from "../../lib/async/time-slicer.ts";
import { isPicoError } from "../../lib/errors.ts";
import { KIB } from "../../lib/units.ts";
import type { StreamEntry } from "../../metadata/state/entries.ts";
import { COMPRESSIONS } from "../kafka-batch/compression.ts";
import { unwrapBatch } from "../kafka-batch/wrapping.ts";
import type { PageBuilder, PageSlice } from "../read/page-builder.ts";
import type { StreamReader } from "../read/stream-reader.ts";
import type { RecordCursor } from "../records/record-batch-view.ts";
import type { Run } from "./offset-runs.ts";

const PAGE_BYTES = 256 * KIB;
/** Hashing or copying a record takes about as long as copying this many bytes. */
const RECORD_WORK_BYTES = 256;

export interface ScanDeps {
  readonly reader: Pick<StreamReader, "read">;
  readonly pace: TimeSlicer;
  readonly memory: TrafficMeter | undefined;
  /** Awaited after each page, with the bytes of its records. Rejects to abort the scan. */
  readonly afterPage: (sizeBytes: number) => Promise<void>;
}

export interface Scan {
  readonly from: number;
  /** It may decrease during the scan. */
  readonly end: () => number;
  readonly visit: (slice: PageSlice) => void;
  /** The store is read by whole pages, even beyond `end`. @default PAGE_BYTES */
  readonly pageBytes?: number | undefined;
  /** Lets the scan jump to the next offset that is wanted. A jump ends the read-ahead, so it must save more than `pagesMin` pages. */
  readonly jumps?: { readonly nextWanted: (offset: number) => number; readonly pagesMin: number; readonly onJump?: (skipped: Run) => void };
}

/** Throws what a read throws, except for `offset_gone`. */
export async function scanRecords(deps: ScanDeps, entry: StreamEntry, scan: Scan): Promise<void> {
  const { from, end, visit, jumps, pageBytes = PAGE_BYTES } = scan;
  const { pace, memory, afterPage } = deps;
  for (let next = from; next < end(); ) {
    const page = await readPage(deps, entry, next, end(), pageBytes);
    if (typeof page === "number") {
      next = page;
      continue;
    }
    for (const slice of page.slices) {
      visit(slice);
      const pause = pace.step(slice.batch.byteLength + slice.batch.recordCount * RECORD_WORK_BYTES);
      if (pause !== null) await pause;
    }
    memory?.noteTraffic(page.sizeBytes);
    await afterPage(page.sizeBytes);
    const wanted = jumps?.nextWanted(page.next) ?? page.next;
    const savedPages = (wanted - page.next) / (page.next - next);
    next = jumps !== undefined && savedPages > jumps.pagesMin ? wanted : page.next;
    if (next > page.next) jumps?.onJump?.({ from: page.next, to: next });
  }
}

/** Returns the new trim point if a trim has overtaken the scan. */
async function readPage(
  { reader, pace }: ScanDeps,
  entry: StreamEntry,
  from: number,
  end: number,
  bytesMax: number,
): Promise<PageBuilder | number> {
  try {
    const page = reader.read(entry, { from, end, recordsMax: 0, bytesMax, wrappedCodecs: COMPRESSIONS });
    return page instanceof Promise ? await pace.idle(page) : page;
  } catch (error) {
    if (isPicoError(error, "offset_gone") && typeof error.details.start === "number") return error.details.start;
    throw error;
  }
}

export function unwrapped(slice: PageSlice): readonly PageSlice[] {
  if (slice.batch.wrapped === null) return [slice];
  return unwrapBatch(slice.batch).map((batch) => ({ batch, from: batch.baseOffset, to: batch.endOffset }));
}

export function forEachRecord(slices: readonly PageSlice[], visit: (cursor: RecordCursor) => void): void {
  for (const { batch, from, to } of slices) {
    const cursor = batch.cursorAt(from);
    do visit(cursor);
    while (cursor.offset + 1 < to && cursor.next());
  }
}
