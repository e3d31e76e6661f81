/** Finds the changes of settings that do what other buttons do only after a confirmation. */
import { removesRecords } from "./retention.js";

export const GROWTH_TEXT =
  "Most keys move to another partition, so their new records are not ordered after their old ones. Partitions cannot be removed.";

/** Returns a sentence for each effect that needs a confirmation. */
export function consequencesOf(before, after) {
  return [
    removesRecords(before, after) && "The records that the new retention or compaction does not keep are permanently deleted.",
    after.partitions > before.partitions && GROWTH_TEXT,
    after.contentType !== before.contentType && "The content type cannot be changed again.",
    before.protected && !after.protected && "Without its protection, it can be trimmed and deleted, and its queues can be purged.",
  ].filter(Boolean);
}
