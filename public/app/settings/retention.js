/** Describes and compares the settings that decide which records a stream keeps. */
import { formatBytes, formatDuration } from "../format.js";

export const SIZE_LIMIT_SETTING = "retentionBytes";

export function formatRetention({ retentionMs, retentionBytes }) {
  const limits = [
    retentionMs === null ? [] : formatDuration(retentionMs),
    retentionBytes === null ? [] : `${formatBytes(retentionBytes)} before compression`,
  ].flat();
  return limits.length === 0 ? "keeps everything" : limits.join(" or ");
}

/** Returns the limits that apply under these settings, as `{ ms, bytes }`. */
export function limitsOf({ compact, compactRetention, retentionMs, retentionBytes }) {
  return compact && compactRetention === "ignore" ? { ms: null, bytes: null } : { ms: retentionMs, bytes: retentionBytes };
}

/** Takes all settings before and after a change. The server refuses these changes for a protected stream. */
export function removesRecords(before, after) {
  return shortensRetention(before, after) || compactsMore(before, after);
}

export function shortensRetention(before, after) {
  const [from, to] = [limitsOf(before), limitsOf(after)];
  return isLower(from.ms, to.ms) || isLower(from.bytes, to.bytes);
}

export function shortensSizeLimit(before, after) {
  return isLower(limitsOf(before).bytes, limitsOf(after).bytes);
}

export function shortensTableRetention(before, after) {
  return isLower(before.tableRetentionDays, after.tableRetentionDays);
}

export function compactsMore(before, after) {
  if (!after.compact) return false;
  return !before.compact || ["compactMinLagMs", "tombstoneRetentionMs"].some((name) => isLower(before[name], after[name]));
}

function isLower(from, to) {
  return (to ?? Number.POSITIVE_INFINITY) < (from ?? Number.POSITIVE_INFINITY);
}
