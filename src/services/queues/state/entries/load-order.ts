/** Puts the stored entries of a queue back into the order in which it ingested them, which is the order of each key. Pure. */
import type { LoadedEntry } from "./entry-rows.ts";

/**
 * `fromSource` must be in the order of the source, and `redriven` in that of their letters.
 *
 * A redriven job comes after the jobs of its key that were sent before the redrive, and before those that were sent after it. Its `sinceMs`
 * is the time of the redrive. Jobs that have been delivered come first, because nothing of their keys can have been ahead of them.
 */
export function inOrderOfIngestion(fromSource: readonly LoadedEntry[], redriven: readonly LoadedEntry[]): LoadedEntry[] {
  const all = redriven.length === 0 ? fromSource : mergeByTime(fromSource, redriven);
  const delivered = all.filter(({ entry }) => entry.leaseId !== 0);
  return delivered.concat(all.filter(({ entry }) => entry.leaseId === 0));
}

function mergeByTime(fromSource: readonly LoadedEntry[], redriven: readonly LoadedEntry[]): LoadedEntry[] {
  const timed = redriven.map((loaded) => ({ loaded, atMs: loaded.entry.sinceMs }));
  // The segments of a topic get their times from several nodes, and these must not change the order of a key.
  const latestOfKey = new Map<number, number>();
  for (const loaded of fromSource) {
    const { keyHash, sentAtMs } = loaded.entry;
    const atMs = Math.max(sentAtMs, latestOfKey.get(keyHash) ?? 0);
    if (keyHash !== 0) latestOfKey.set(keyHash, atMs);
    timed.push({ loaded, atMs });
  }
  // The sort is stable, so a redriven job comes before one that was sent in the same millisecond.
  return timed.sort((left, right) => left.atMs - right.atMs).map(({ loaded }) => loaded);
}
