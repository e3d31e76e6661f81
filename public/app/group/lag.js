/** A group's total lag. A lag of null is unknown: the unit's owner did not report its tail. */
import { formatCount, formatDuration, formatNumberOf } from "../format.js";

/** `total` is null if any unit's lag is unknown. `known` is the sum of the others. */
export function sumLag(units) {
  const { lag, isLagComplete } = totalsOf(units);
  return { known: lag, total: isLagComplete ? lag : null };
}

/** Returns what the list of groups gets from the node, for a page that has the units. */
export function totalsOf(units) {
  return {
    unitCount: units.length,
    unitsWithoutCommit: units.filter(({ recordsWithoutCommit }) => recordsWithoutCommit > 0).length,
    lag: units.reduce((sum, { lag }) => sum + (lag ?? 0), 0),
    isLagComplete: units.every(({ lag }) => lag !== null),
    lagMs: units.reduce((longest, { lagMs }) => Math.max(longest, lagMs ?? 0), 0),
    isLagMsComplete: units.every(hasTimeLag),
  };
}

export function formatLag({ lag, isLagComplete, unitsWithoutCommit }) {
  if (!isLagComplete) return lag === 0 ? "unknown" : `at least ${formatCount(lag)}`;
  return formatCount(lag) + (unitsWithoutCommit === 0 ? "" : ` (no commit in ${formatNumberOf(unitsWithoutCommit, "partition")})`);
}

export function formatLagTime({ lagMs, isLagMsComplete }) {
  if (lagMs === 0) return isLagMsComplete ? "none" : "unknown";
  return `${isLagMsComplete ? "" : "at least "}${formatDuration(lagMs)}`;
}

export function formatTotalLag(units) {
  return formatLag(totalsOf(units));
}

export function formatTimeLag(units) {
  return formatLagTime(totalsOf(units));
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
