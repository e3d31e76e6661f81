/** Finds the changes of settings that do what other buttons do only after a confirmation. */

export const GROWTH_TEXT =
  "Most keys move to another partition, so their new records are not ordered after their old ones. Partitions cannot be removed.";

/** Takes all settings before and after a change. These are the changes that the server refuses for a protected stream. */
export function removesRecords(before, after) {
  const isLower = (from, to) => (to ?? Number.POSITIVE_INFINITY) < (from ?? Number.POSITIVE_INFINITY);
  const limitOf = (settings, name) => (settings.compact && settings.compactRetention === "ignore" ? null : settings[name]);
  if (["retentionMs", "retentionBytes"].some((name) => isLower(limitOf(before, name), limitOf(after, name)))) return true;
  if (!after.compact) return false;
  return !before.compact || ["compactMinLagMs", "tombstoneRetentionMs"].some((name) => isLower(before[name], after[name]));
}

/** Returns a sentence for each effect that needs a confirmation. */
export function consequencesOf(before, after) {
  return [
    removesRecords(before, after) && "The records that the new retention or compaction does not keep are permanently deleted.",
    after.partitions > before.partitions && GROWTH_TEXT,
    after.contentType !== before.contentType && "The content type cannot be changed again.",
    before.protected && !after.protected && "Without its protection, it can be trimmed and deleted, and its queues can be purged.",
  ].filter(Boolean);
}
