/** Formats the median, 99th percentile, maximum and count of some durations. */
export function describeTimes(timesMs: readonly number[]): string {
  const sorted = timesMs.toSorted((left, right) => left - right);
  const at = (share: number) => Math.round(sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * share))] ?? 0);
  return sorted.length === 0 ? "none" : `${at(0.5)} ms (median), ${at(0.99)} ms (p99), ${at(1)} ms (worst) of ${sorted.length}`;
}
