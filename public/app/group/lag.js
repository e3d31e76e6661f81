/** A group's total lag. A lag of null is unknown: the unit's owner did not report its tail. */
import { formatCount, formatDuration, formatNumberOf } from "../format.js";

/** `total` is null if any unit's lag is unknown. `known` is the sum of the others. */
export function sumLag(units) {
  const known = units.reduce((sum, { lag }) => sum + (lag ?? 0), 0);
  return { known, total: units.some(({ lag }) => lag === null) ? null : known };
}

export function formatTotalLag(units) {
  const { known, total } = sumLag(units);
  const withoutCommit = units.filter(({ recordsWithoutCommit }) => recordsWithoutCommit > 0).length;
  if (total !== null)
    return formatCount(total) + (withoutCommit === 0 ? "" : ` (no commit in ${formatNumberOf(withoutCommit, "partition")})`);
  return known === 0 ? "unknown" : `at least ${formatCount(known)}`;
}

/** The age of the oldest unread record among the units that report one. */
export function longestLagMs(units) {
  return units.reduce((longest, { lagMs }) => Math.max(longest, lagMs ?? 0), 0);
}

export function formatTimeLag(units) {
  const longest = longestLagMs(units);
  const isKnown = units.every(hasTimeLag);
  if (longest === 0) return isKnown ? "none" : "unknown";
  return `${isKnown ? "" : "at least "}${formatDuration(longest)}`;
}

/** A node of 0.11.0 reports 0 for a partition without a commit, however old its records are. */
function hasTimeLag({ lag, lagMs, recordsWithoutCommit = 0 }) {
  if (recordsWithoutCommit > 0) return lagMs > 0;
  return lag === 0 || typeof lagMs === "number";
}

/**
 * Returns at most `count` units, in their original order. An unknown lag, or a position beyond the tail, ranks first. Among units of the
 * same lag, those with records and no commit do.
 */
export function furthestBehind(units, count) {
  const rank = ({ lag, beyondTail }) => (lag === null || beyondTail !== undefined ? Number.MAX_SAFE_INTEGER : lag);
  const withoutCommit = ({ recordsWithoutCommit = 0 }) => recordsWithoutCommit;
  const ranked = units.toSorted((left, right) => rank(right) - rank(left) || withoutCommit(right) - withoutCommit(left));
  const kept = new Set(ranked.slice(0, count));
  return units.filter((unit) => kept.has(unit));
}

/** Returns the offset of the unit's first record that the group has not committed, or its position if there is none. */
export function firstUncommittedOffset({ position, nextSeq, lag, recordsWithoutCommit }) {
  if (recordsWithoutCommit !== undefined) return nextSeq - recordsWithoutCommit;
  return lag === null || lag === 0 ? (position ?? 0) : nextSeq - lag;
}
