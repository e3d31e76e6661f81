/**
 * Makes the kept jobs of all queues give way to other data. Together they may take a quarter of the disk space that they and new data share,
 * so they shrink to nothing as the disk fills. The largest streams lose their oldest jobs first. A bucket has no such limit.
 */
import type { Engine } from "../../../../engine/engine.ts";
import type { Clock } from "../../../../lib/clock.ts";
import { ignorePicoError } from "../../../../lib/errors.ts";
import type { Logger } from "../../../../lib/telemetry/log.ts";
import type { Metadata } from "../../../../metadata/log/metadata.ts";
import { KEPT_STREAM_PREFIX } from "../../../../metadata/state/entries.ts";
import type { ClusterStreams } from "../../../cluster/cluster-streams.ts";

/** The limit as a share of the free space, which leaves out what the kept jobs take. */
const FREE_SHARE_MAX = 1 / 3;
/** A trim goes further, so that the next is not due at once. */
const FREE_SHARE_AFTER_TRIM = 1 / 4;
const MEASURE_INTERVAL_MS_MIN = 5000;
/** Space that other data has freed can hide the growth of the kept jobs, so they are measured at least this often. */
const MEASURE_INTERVAL_MS_MAX = 300_000;

export interface KeptDiskShareDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly metadata: Metadata;
  readonly cluster: ClusterStreams;
  readonly engine: Pick<Engine, "space">;
}

interface Measurement {
  /** Monotonic. */
  readonly atMs: number;
  readonly keptBytes: number;
  readonly freeBytes: number;
}

export class KeptDiskShare {
  #last: Measurement | null = null;
  #hasWarned = false;

  constructor(private readonly deps: KeptDiskShareDeps) {}

  /** Call it regularly. Each node trims the streams that it owns, and those without an owner. */
  async enforce(): Promise<void> {
    const { clock, engine, metadata, cluster, log } = this.deps;
    const { view } = metadata;
    const freeBytes = Math.max(0, engine.space.allowedBytes("objects", "data"));
    if (!Number.isFinite(freeBytes) || !this.#mayExceed(freeBytes)) return;
    const streams = view.listStreams(KEPT_STREAM_PREFIX, null, Number.POSITIVE_INFINITY);
    const streamIds = streams.map(({ streamId }) => streamId).sort((left, right) => left - right);
    const tails = await cluster.peek(streamIds, { withSizes: true });
    const sizes = Array.from(tails.values(), ({ sizeBytes = 0 }) => sizeBytes);
    const keptBytes = sizes.reduce((sum, sizeBytes) => sum + sizeBytes, 0);
    this.#last = { atMs: clock.monotonicMs(), keptBytes, freeBytes };
    if (keptBytes <= freeBytes * FREE_SHARE_MAX) return;

    if (!this.#hasWarned) log.warn("queues remove their oldest kept jobs early, because disk space is short", { keptBytes, freeBytes });
    this.#hasWarned = true;
    const bytesMax = sizeLimitFor(sizes, freeBytes * FREE_SHARE_AFTER_TRIM);
    const trims = streams.map(async (stream) => {
      const { nextOffset = 0, sizeBytes = 0 } = tails.get(stream.streamId) ?? {};
      if (sizeBytes <= bytesMax || !(view.ownerOf(stream) === null || cluster.isOwnedHere(stream))) return;
      // This assumes that the records have the same size. The next measurement corrects that.
      const keptCount = Math.floor((nextOffset - stream.startOffset) * (bytesMax / sizeBytes));
      await cluster.trim(stream.streamId, nextOffset - keptCount).catch(ignorePicoError);
    });
    await Promise.all(trims);
  }

  /** A measurement may read from the store for each stream. So it waits until the limit would be exceeded if all new data were kept jobs. */
  #mayExceed(freeBytes: number): boolean {
    if (this.#last === null) return true;
    const sinceMs = this.deps.clock.monotonicMs() - this.#last.atMs;
    if (sinceMs < MEASURE_INTERVAL_MS_MIN) return false;
    const keptBytesMax = this.#last.keptBytes + Math.max(0, this.#last.freeBytes - freeBytes);
    return sinceMs >= MEASURE_INTERVAL_MS_MAX || keptBytesMax > freeBytes * FREE_SHARE_MAX;
  }
}

/** Returns the size to which the larger streams must shrink, so that all together have `totalBytes`. */
export function sizeLimitFor(sizes: readonly number[], totalBytes: number): number {
  let leftBytes = totalBytes;
  for (const [at, sizeBytes] of sizes.toSorted((left, right) => left - right).entries()) {
    const equalShareBytes = leftBytes / (sizes.length - at);
    if (sizeBytes > equalShareBytes) return equalShareBytes;
    leftBytes -= sizeBytes;
  }
  return Number.POSITIVE_INFINITY;
}
