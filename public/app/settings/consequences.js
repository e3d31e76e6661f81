/** Finds the changes of settings that do what other buttons do only after a confirmation. */
import { formatCount, formatNumberOf } from "../format.js";
import { formatRecords } from "../pages/record-counts.js";
import { errorMessage } from "../requests.js";
import { previewRetention } from "../topic/api.js";
import { describeSizeLimit, readLimitedSize } from "./limited-size.js";
import { compactsMore, limitsOf, shortensRetention, shortensSizeLimit, shortensTableRetention } from "./retention.js";

export const GROWTH_TEXT =
  "Most keys move to another partition, so their new records are not ordered after their old ones. Partitions cannot be removed.";

/** Resolves to a sentence for each effect that needs a confirmation. Takes all settings before and after the change. */
export async function consequencesOf(name, before, after) {
  return [
    shortensRetention(before, after) && (await describeRetention(name, after)),
    shortensSizeLimit(before, after) && describeSizeLimit(before, await readLimitedSize(name)),
    compactsMore(before, after) && (await describeCompaction(name)),
    shortensTableRetention(before, after) && describeTableRetention(after),
    after.partitions > before.partitions && GROWTH_TEXT,
    after.contentType !== before.contentType && "The content type cannot be changed again.",
    before.protected && !after.protected && "Without its protection, it can be trimmed and deleted, and its queues can be purged.",
  ].filter(Boolean);
}

async function describeRetention(name, settings) {
  const limits = limitsOf(settings);
  const future = limits.ms === 0 || limits.bytes === 0 ? "A retention of 0 keeps nothing, not even new records. " : "";
  try {
    const effect = await previewRetention(name, limits);
    if (effect.trimmedRecords === 0)
      return `${future}The new retention removes no record now. What it removes later cannot be brought back.`;
    return `${future}Within minutes, the new retention removes ${describeShare(effect)}, which cannot be undone.`;
  } catch (error) {
    return `${future}The new retention removes records, which cannot be undone. They could not be counted: ${errorMessage(error)}.`;
  }
}

function describeShare({ records, trimmedRecords, isExact }) {
  if (!isExact) return trimmedRecords === records ? "all its records" : formatRecords({ records: trimmedRecords, isExact });
  return `${trimmedRecords === records ? "all" : `${formatCount(trimmedRecords)} of`} its ${formatNumberOf(records, "record")}`;
}

function describeTableRetention({ tableRetentionDays }) {
  const age = formatNumberOf(tableRetentionDays, "whole day");
  return `From now on, its table loses the rows that were appended more than ${age} ago, which cannot be undone.`;
}

async function describeCompaction(name) {
  const [{ value }] = await Promise.allSettled([previewRetention(name)]);
  const records = value?.isExact ? `its ${formatNumberOf(value.records, "record")}` : "its records";
  return `Of ${records}, compaction keeps only the latest of each key, and in time removes tombstones too. That cannot be undone.`;
}
