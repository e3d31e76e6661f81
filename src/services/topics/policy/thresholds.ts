/**
 * The loads at which segments are split and merged, and the reasons that a topic's decisions give.
 *
 * Two segments merge only below half the load at which one splits. So under a steady load the children of a split never merge with
 * each other, the child of a merge never splits, and the layout settles.
 */
import type { Scaling } from "../../../metadata/commands/topic-commands.ts";
import type { AppendRates } from "../../../metadata/membership/heartbeat-traffic.ts";
import { scaleRates, zipRates } from "./segment-load.ts";

/** Fractions of the split threshold. Between the two, neighbours merge only if together they carry less than the average segment. */
const MERGE_SHARE_MIN = 0.1;
const MERGE_SHARE_MAX = 0.5;
/** Starts the reason of a decision that only records that the topic has no capacity for a split. */
export const AT_MAXIMUM = "the topic has its maximum number of segments";

/** The load as a multiple of the split threshold, by records or by bytes, whichever is higher. */
export function heatOf({ recordsPerSec, bytesPerSec }: AppendRates, scaling: Scaling): number {
  return Math.max(recordsPerSec / scaling.splitRecordsPerSec, bytesPerSec / scaling.splitBytesPerSec);
}

/** The combined load below which two neighbours are quiet. `average` is the topic's load per segment. */
export function mergeLimitOf(scaling: Scaling, average: AppendRates): AppendRates {
  const split = { recordsPerSec: scaling.splitRecordsPerSec, bytesPerSec: scaling.splitBytesPerSec };
  return zipRates(scaleRates(split, MERGE_SHARE_MAX), zipRates(average, scaleRates(split, MERGE_SHARE_MIN), Math.max), Math.min);
}

export function splitReason({ recordsPerSec, bytesPerSec }: AppendRates, scaling: Scaling, forMs: number): string {
  const [rate, threshold] =
    recordsPerSec > scaling.splitRecordsPerSec
      ? [formatRecords(recordsPerSec), formatRecords(scaling.splitRecordsPerSec)]
      : [formatBytes(bytesPerSec), formatBytes(scaling.splitBytesPerSec)];
  return `load of ${rate}, above ${threshold} for ${formatSeconds(forMs)}`;
}

export function saturationReason(load: AppendRates, nodeId: number | null, share: number, forMs: number): string {
  const part = `${Math.round(share * 100)}% of the appends of node ${nodeId}`;
  return `load of ${formatRates(load)}, ${part}, which has been saturated for ${formatSeconds(forMs)}`;
}

export function oversizeReason(load: AppendRates, nodeCount: number, forMs: number): string {
  const excess = `more than an equal share of ${nodeCount} nodes`;
  return `load of ${formatRates(load)}, ${excess}, while the topic has saturated a node for ${formatSeconds(forMs)}`;
}

export function mergeReason(combined: AppendRates, limit: AppendRates, forMs: number): string {
  return `combined load of ${formatRates(combined)}, below ${formatRates(limit)} for ${formatSeconds(forMs)}`;
}

function formatRates({ recordsPerSec, bytesPerSec }: AppendRates): string {
  return `${formatRecords(recordsPerSec)} and ${formatBytes(bytesPerSec)}`;
}

function formatRecords(perSec: number): string {
  return `${rounded(perSec)} records/s`;
}

function formatBytes(perSec: number): string {
  if (perSec >= 2 ** 20) return `${rounded(perSec / 2 ** 20)} MiB/s`;
  return perSec >= 2 ** 10 ? `${rounded(perSec / 2 ** 10)} KiB/s` : `${rounded(perSec)} bytes/s`;
}

function formatSeconds(ms: number): string {
  return `${Math.round(ms / 1000)} s`;
}

function rounded(value: number): number {
  return value >= 100 ? Math.round(value) : Math.round(value * 10) / 10;
}
