/**
 * A successor finishes uploading a WAL before it may serve the WAL's streams, and their clients are all waiting. It uses
 * that time to load what they will request first, tail states and last records, into the block cache. The results are
 * discarded, so correctness does not depend on this.
 *
 * Known limit: warming is bounded by the size of the WAL and by the wait until the dead registration can be ended, but not by the
 * size of the cache.
 * Warming stops at the first failed read and logs nothing.
 */

import { TimeSlicer } from "../../lib/async/time-slicer.ts";
import type { Clock } from "../../lib/clock.ts";
import { isPicoError } from "../../lib/errors.ts";
import type { View } from "../../metadata/state/view.ts";
import type { Engine } from "../engine.ts";
import { OBJECT_READS_MAX } from "../read/limits.ts";

export interface CacheWarmingDeps {
  readonly clock: Clock;
  readonly view: Pick<View, "streamById">;
  readonly engine: Pick<Engine, "committedTailState" | "read">;
}

/**
 * Stops early if `signal` aborts or a read fails; a client that requests that stream gets the error itself. Rejects only
 * with errors other than `PicoError`.
 */
export async function warmCache(deps: CacheWarmingDeps, streamIds: readonly number[], signal: AbortSignal): Promise<void> {
  const slices = new TimeSlicer(deps.clock);
  for (let from = 0; from < streamIds.length && !signal.aborted; from += OBJECT_READS_MAX) {
    const reads = streamIds.slice(from, from + OBJECT_READS_MAX).map((streamId) => readTail(deps, streamId));
    const failures = (await Promise.allSettled(reads)).filter((read) => read.status === "rejected");
    for (const { reason } of failures) if (!isPicoError(reason)) throw reason;
    if (failures.length > 0) return;
    await slices.step(0);
  }
}

async function readTail({ view, engine }: CacheWarmingDeps, streamId: number): Promise<void> {
  const end = (await engine.committedTailState(streamId))?.nextOffset ?? 0;
  const entry = view.streamById(streamId);
  if (entry === null || entry.isDeleted || end <= entry.startOffset) return;
  await engine.read(entry, { from: end - 1, end, recordsMax: 1, bytesMax: 1, isUncommitted: true });
}
