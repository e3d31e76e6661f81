/**
 * Counts what a node's streams append and read. An append is timed until it is durable, and a read until its page is ready. Neither
 * includes the client's network, so a slow client does not look like a slow node.
 */
import { type NewRecords, PackedRecords } from "../../../engine/records/packed-records.ts";
import { DurationHistogram } from "../../../lib/telemetry/duration-histogram.ts";
import { isHiddenStream, type StreamEntry } from "../../../metadata/state/entries.ts";
import type { ReadPage } from "../stream-service.ts";
import { TrafficMeter } from "./traffic-meter.ts";

/** Measured before a write, so that its records can be garbage collected while it waits. */
export interface RecordsSize {
  readonly count: number;
  /** Keys, bodies and headers, as for pages. */
  readonly bytes: number;
}

/**
 * Totals since the node started. A create's first records count as appended records, but not as an append. The records and bytes leave
 * out hidden streams, in which a retried webhook or a renewed lease would look like a client's traffic.
 */
export class StreamStats {
  /** Appends that wrote something. */
  appendCount = 0;
  appendRecords = 0;
  appendBytes = 0;
  readonly appends = new DurationHistogram();
  /** Recent appends by stream. It leaves out the first records of creates, which moving a stream would not move. */
  readonly traffic = new TrafficMeter();
  /** Pages, including those of live reads. */
  readCount = 0;
  readRecords = 0;
  readBytes = 0;
  readonly reads = new DurationHistogram();

  countRecords({ count, bytes }: RecordsSize): void {
    this.appendRecords += count;
    this.appendBytes += bytes;
  }

  countAppend(entry: StreamEntry, size: RecordsSize, durationMs: number): void {
    this.appendCount += 1;
    if (isHiddenStream(entry)) {
      this.traffic.countHidden(entry.name, size.count, size.bytes);
    } else {
      this.countRecords(size);
      this.traffic.count(entry.name, size.count, size.bytes);
    }
    this.appends.record(durationMs);
  }

  countRead(page: ReadPage, durationMs: number, isHidden: boolean): void {
    this.readCount += 1;
    this.reads.record(durationMs);
    if (isHidden) return;
    this.readRecords += page.recordCount;
    this.readBytes += page.sizeBytes;
  }
}

export function measureRecords(records: NewRecords): RecordsSize {
  if (records instanceof PackedRecords) return { count: records.length, bytes: records.sizeBytes };
  let bytes = 0;
  for (const { key, body, headers } of records) {
    bytes += (key?.length ?? 0) + (body?.length ?? 0);
    for (const { name, value } of headers) bytes += Buffer.byteLength(name) + (value?.length ?? 0);
  }
  return { count: records.length, bytes };
}
