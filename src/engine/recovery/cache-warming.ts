/**
 * An heir has uploaded a WAL sooner than it may serve its streams, and all their clients wait for that moment. Meanwhile it reads what they
 * ask for first, tail states and last records, into the block cache. What is read is thrown away: no answer depends on it.
 */

import { WorkSlices } from "../../lib/async/time-slicer.ts";
import type { Clock } from "../../lib/clock.ts";
import { isPicoError } from "../../lib/errors.ts";
import type { View } from "../../metadata/state/view.ts";
import type { Engine } from "../engine.ts";
import { OBJECT_READS_MAX } from "../read/limits.ts";

export interface CacheWarmingComponents {
  readonly clock: Clock;
  readonly view: Pick<View, "streamById">;
  readonly engine: Pick<Engine, "committedTailState" | "read">;
}

/** Ends early once `signal` aborts, and with the first read that fails: whoever asks for that stream is told why. Rejects for what is no `PicoError`. */
export async function warmCache(components: CacheWarmingComponents, streamIds: readonly number[], signal: AbortSignal): Promise<void> {
  const slices = new WorkSlices(components.clock);
  for (let from = 0; from < streamIds.length && !signal.aborted; from += OBJECT_READS_MAX) {
    const reads = streamIds.slice(from, from + OBJECT_READS_MAX).map((streamId) => readTail(components, streamId));
    const failures = (await Promise.allSettled(reads)).filter((read) => read.status === "rejected");
    for (const { reason } of failures) if (!isPicoError(reason)) throw reason;
    if (failures.length > 0) return;
    await slices.step(0);
  }
}

async function readTail({ view, engine }: CacheWarmingComponents, streamId: number): Promise<void> {
  const end = (await engine.committedTailState(streamId))?.nextOffset ?? 0;
  const entry = view.streamById(streamId);
  if (entry === null || entry.isDeleted || end <= entry.startOffset) return;
  await engine.read(entry, { from: end - 1, end, recordsMax: 1, bytesMax: 1 });
}
