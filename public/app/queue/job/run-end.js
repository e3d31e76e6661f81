/** When a job stopped running. A discarded letter ends at its discard, which may be days after its death. Pure. */

/** Returns what the job's latest `record` among the finished jobs adds to its `lookup`, if that record is of a death. */
export function deathOf(record, lookup) {
  if (record?.outcome !== "dead") return {};
  // A discarded letter is never kept.
  const hasRunSince = lookup.isKept || lookup.outcome === "succeeded" || lookup.startedAt > record.endedAt;
  return hasRunSince ? { wasDead: true } : { wasDead: true, deadAt: record.endedAt };
}

/** Whether a job may have been dead for an unknown part of its time. Without a record, a discard looks like a cancel during a backoff. */
export function isRunEndUnknown({ outcome, error, deadAt, position, isKept }) {
  return outcome === "cancelled" && error !== undefined && deadAt === undefined && position === undefined && !isKept;
}

/** Returns undefined for a job that has neither died nor ended. */
export function runEndOf({ deadAt, endedAt }) {
  return deadAt ?? endedAt;
}
