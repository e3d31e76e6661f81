/**
 * Tracks for how long a peer has kept writing to the store, from the count of successful probes in its heartbeats. Pure; each
 * sample supplies its time.
 *
 * One increase proves little, because the probe may be older than this node's trouble, or the first after an outage that is about
 * to end here too. So what counts is a run of increases, from its first to its last.
 */

/** A run ends if the count does not increase for this long. That also covers a pause of this process and a database outage. */
const GAP_MS_MAX = 4000;

export interface PeerWrites {
  readonly count: number;
  /** The monotonic times at which the first and the last increase of the current run were seen. Null if there is no run. */
  readonly run: { readonly firstMs: number; readonly lastMs: number } | null;
}

export function observeWrites(before: PeerWrites | null, count: number, nowMs: number): PeerWrites {
  if (before === null) return { count, run: null };
  const run = before.run !== null && nowMs - before.run.lastMs <= GAP_MS_MAX ? before.run : null;
  return count > before.count ? { count, run: { firstMs: run?.firstMs ?? nowMs, lastMs: nowMs } } : { count: before.count, run };
}

export function writingForMs({ run }: PeerWrites): number {
  return run === null ? 0 : run.lastMs - run.firstMs;
}
