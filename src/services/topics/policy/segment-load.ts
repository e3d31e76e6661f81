/**
 * Turns the nodes' traffic reports into bounds on a segment's load. Pure. A split needs the lower bound to be high, and a merge needs
 * the upper bound to be low, so whatever the reports leave open causes neither.
 */

import { TRAFFIC_WINDOW_MS } from "../../../domain/limits.ts";
import { type AppendRates, BYTES_PER_RECORD, type TrafficReport, weightOf } from "../../../metadata/membership/heartbeat-traffic.ts";

/** How far a report normally trails the appends: the meter's open interval, a heartbeat interval and a poll. */
export const REPORT_LAG_MS = 2000;
/** A rate is never computed over less time than this, because a single batch would look like a flood. */
const SPAN_MS_MIN = 1000;
/** The most by which rounding changes a rate in a report. */
const ROUNDING: AppendRates = { recordsPerSec: 0.05, bytesPerSec: 0.5 };
const UNKNOWN: AppendRates = { recordsPerSec: Number.POSITIVE_INFINITY, bytesPerSec: Number.POSITIVE_INFINITY };
export const NO_LOAD: AppendRates = { recordsPerSec: 0, bytesPerSec: 0 };

export interface ReportedLoad {
  /** By stream id, summed over all reports, because a stream that has moved is still in its last owner's report. */
  readonly listed: ReadonlyMap<number, AppendRates>;
  /** The most that a stream can carry without being in its node's report, by node id. Infinite for a node without a report. */
  readonly unlisted: ReadonlyMap<number, AppendRates>;
  /** The highest of those. */
  readonly unlistedMax: AppendRates;
}

export interface LoadBounds {
  readonly low: AppendRates;
  /** Infinite if the owner's report is missing or stale. */
  readonly high: AppendRates;
}

/** `reports` has every node that may own streams, by id, with null if its report is missing or stale. */
export function combineLoad(reports: ReadonlyMap<number, TrafficReport | null>): ReportedLoad {
  const listed = new Map<number, AppendRates>();
  const unlisted = new Map<number, AppendRates>();
  for (const [nodeId, report] of reports) {
    unlisted.set(nodeId, report === null ? UNKNOWN : unlistedLimit(report));
    for (const stream of report?.streams ?? []) listed.set(stream.streamId, addRates(listed.get(stream.streamId) ?? NO_LOAD, stream));
  }
  return { listed, unlisted, unlistedMax: [...unlisted.values()].reduce((max, rates) => zipRates(max, rates, Math.max), NO_LOAD) };
}

/** An unlisted stream carries no more than all of them together, and no more than the least busy listed one. */
function unlistedLimit(report: TrafficReport): AppendRates {
  const explained = report.streams.reduce<AppendRates>((sum, stream) => addRates(addRates(sum, stream), ROUNDING), ROUNDING);
  const remainder = zipRates(report, explained, (total, listed) => Math.max(0, total - listed));
  const lightest = weightOf(report.streams.at(-1) ?? UNKNOWN);
  return zipRates(remainder, { recordsPerSec: lightest, bytesPerSec: lightest * BYTES_PER_RECORD }, Math.min);
}

/**
 * `ownerId` is null for an unowned segment, which takes no appends. A report averages over a whole window, so the rates of a younger
 * segment are scaled to the time for which it has existed.
 */
export function loadBoundsOf(load: ReportedLoad, streamId: number, ownerId: number | null, ageMs: number): LoadBounds {
  const listed = load.listed.get(streamId);
  const unlisted = ownerId === null ? NO_LOAD : (load.unlisted.get(ownerId) ?? UNKNOWN);
  const highest = listed === undefined || !isKnown(unlisted) ? unlisted : listed;
  return { low: overSpan(listed ?? NO_LOAD, ageMs), high: overSpan(highest, ageMs - REPORT_LAG_MS) };
}

function overSpan(rates: AppendRates, spanMs: number): AppendRates {
  return spanMs >= TRAFFIC_WINDOW_MS ? rates : scaleRates(rates, TRAFFIC_WINDOW_MS / Math.max(spanMs, SPAN_MS_MIN));
}

export function isKnown({ recordsPerSec }: AppendRates): boolean {
  return Number.isFinite(recordsPerSec);
}

/** Whether both rates are below their limits. */
export function isBelow(rates: AppendRates, limit: AppendRates): boolean {
  return rates.recordsPerSec < limit.recordsPerSec && rates.bytesPerSec < limit.bytesPerSec;
}

export function addRates(left: AppendRates, right: AppendRates): AppendRates {
  return { recordsPerSec: left.recordsPerSec + right.recordsPerSec, bytesPerSec: left.bytesPerSec + right.bytesPerSec };
}

export function scaleRates({ recordsPerSec, bytesPerSec }: AppendRates, factor: number): AppendRates {
  return { recordsPerSec: recordsPerSec * factor, bytesPerSec: bytesPerSec * factor };
}

export function zipRates(left: AppendRates, right: AppendRates, combine: (left: number, right: number) => number): AppendRates {
  return { recordsPerSec: combine(left.recordsPerSec, right.recordsPerSec), bytesPerSec: combine(left.bytesPerSec, right.bytesPerSec) };
}
