/** Formats the result of a scrub, which checks the object store against the metadata. */
import { formatCount, formatInstant } from "./format.js";

/** Summarizes the last scrub. The node that holds the maintenance lease runs one daily. */
export function scrubSummary(scrub) {
  if (scrub === null) return "none since this node started";
  const { endedAtMs, outcome, missing, damaged, orphans, unexplained } = scrub;
  if (endedAtMs === null) return "in progress";
  const counts = [
    [missing, "missing"],
    [damaged, "corrupt"],
    [unexplained, "unexplained"],
    [orphans, "orphaned"],
  ];
  const found = counts.filter(([count]) => count > 0).map(([count, kind]) => `${formatCount(count)} ${kind}`);
  const label = { sound: "healthy", damage: "data objects are lost", failed: "not finished" }[outcome];
  return [`${formatInstant(endedAtMs)}: ${label}`, ...found].join(", ");
}
