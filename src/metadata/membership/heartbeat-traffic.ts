/**
 * The traffic report in a heartbeat: a node's append rates, in total and for its busiest streams. Its JSON form is
 * `{"total": [records, bytes], "hidden": [records, bytes], "streams": [[stream id, records, bytes], ...], "saturation": 0.5}`. Records and
 * bytes are per second.
 */

/** Maximum number of streams in a report. */
export const TRAFFIC_STREAMS_MAX = 100;
/** Maximum size of the encoded streams. A heartbeat's whole payload must fit in 4 KiB. */
const TRAFFIC_STREAMS_BYTES_MAX = 3300;
/** This many appended bytes count as much as one record. */
export const BYTES_PER_RECORD = 1024;

export interface AppendRates {
  readonly recordsPerSec: number;
  readonly bytesPerSec: number;
}

export interface StreamRates extends AppendRates {
  readonly streamId: number;
}

/** The totals include the streams that are not listed. */
export interface TrafficReport extends AppendRates {
  /** The part of the totals that went to hidden streams. Absent if there is none, or the node does not report it. */
  readonly hidden?: AppendRates;
  /** Busiest first. A stream that moved or was deleted stays listed until its appends leave the window. */
  readonly streams: readonly StreamRates[];
  /** How busy the node was during the same window, from 0 to 1 (`domain/saturation.ts`). Absent if the node does not measure it. */
  readonly saturation?: number | undefined;
}

/** Combines records and bytes into one number, in records, by which streams and nodes are compared. */
export function trafficWeight(records: number, bytes: number): number {
  return records + bytes / BYTES_PER_RECORD;
}

export function weightOf({ recordsPerSec, bytesPerSec }: AppendRates): number {
  return trafficWeight(recordsPerSec, bytesPerSec);
}

/** Returns the rates of the streams and topics that clients can see. */
export function withoutHidden({ recordsPerSec, bytesPerSec, hidden }: TrafficReport): AppendRates {
  return {
    recordsPerSec: Math.max(0, Math.round(10 * (recordsPerSec - (hidden?.recordsPerSec ?? 0))) / 10),
    bytesPerSec: Math.max(0, bytesPerSec - (hidden?.bytesPerSec ?? 0)),
  };
}

/** Returns a value for `JSON.stringify`. If the streams do not fit, the least busy ones are left out. `takenBytes` of their room is in other use. */
export function encodeTraffic(report: TrafficReport, takenBytes = 0): object {
  const streams: number[][] = [];
  const { saturation } = report;
  const hidden = report.hidden && [report.hidden.recordsPerSec, report.hidden.bytesPerSec];
  let bytes = takenBytes + JSON.stringify({ hidden, saturation }).length;
  for (const { streamId, recordsPerSec, bytesPerSec } of report.streams.slice(0, TRAFFIC_STREAMS_MAX)) {
    const row = [streamId, recordsPerSec, bytesPerSec];
    bytes += JSON.stringify(row).length + 1;
    if (bytes > TRAFFIC_STREAMS_BYTES_MAX) break;
    streams.push(row);
  }
  return { total: [report.recordsPerSec, report.bytesPerSec], hidden, streams, saturation };
}

/** Returns null if the report is missing or any of its rates is malformed. Extra members and columns are ignored. */
export function decodeTraffic(value: unknown): TrafficReport | null {
  if (typeof value !== "object" || value === null || !("total" in value) || !("streams" in value)) return null;
  if (!Array.isArray(value.total) || !Array.isArray(value.streams)) return null;
  const total = toRates(value.total[0], value.total[1]);
  if (total === null) return null;
  const streams: StreamRates[] = [];
  for (const row of value.streams.slice(0, TRAFFIC_STREAMS_MAX)) {
    const rates = Array.isArray(row) && Number.isSafeInteger(row[0]) ? toRates(row[1], row[2]) : null;
    if (rates === null) return null;
    streams.push({ streamId: row[0], ...rates });
  }
  const saturation = "saturation" in value ? value.saturation : undefined;
  const hidden = "hidden" in value && Array.isArray(value.hidden) ? toRates(value.hidden[0], value.hidden[1]) : null;
  return { ...total, ...(hidden !== null && { hidden }), streams, ...(isRate(saturation) && saturation <= 1 && { saturation }) };
}

function toRates(recordsPerSec: unknown, bytesPerSec: unknown): AppendRates | null {
  return isRate(recordsPerSec) && isRate(bytesPerSec) ? { recordsPerSec, bytesPerSec } : null;
}

function isRate(value: unknown): value is number {
  return typeof value === "number" && value >= 0 && value <= Number.MAX_SAFE_INTEGER;
}
