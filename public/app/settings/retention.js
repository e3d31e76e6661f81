/** Describes and compares the settings that decide which records a stream keeps. */
import { formatBytes, formatDuration } from "../format.js";

export function formatRetention({ retentionMs, retentionBytes }) {
  const limits = [
    retentionMs === null ? [] : formatDuration(retentionMs),
    retentionBytes === null ? [] : formatBytes(retentionBytes),
  ].flat();
  return limits.length === 0 ? "keeps everything" : limits.join(" or ");
}

/** Takes all settings before and after a change. These are the changes that the server refuses for a protected stream. */
export function removesRecords(before, after) {
  const isLower = (from, to) => (to ?? Number.POSITIVE_INFINITY) < (from ?? Number.POSITIVE_INFINITY);
  const limitOf = (settings, name) => (settings.compact && settings.compactRetention === "ignore" ? null : settings[name]);
  if (["retentionMs", "retentionBytes"].some((name) => isLower(limitOf(before, name), limitOf(after, name)))) return true;
  if (!after.compact) return false;
  return !before.compact || ["compactMinLagMs", "tombstoneRetentionMs"].some((name) => isLower(before[name], after[name]));
}
