/**
 * A fetch reads its partitions one after another, so that it can stop when it is full. This has their blocks loaded together
 * beforehand, and those of the next responses too if the consumer is catching up quickly.
 */

import { READ_AHEAD_EXPIRY_MS } from "../../../engine/read/limits.ts";
import type { PlannedRead } from "../../../engine/read/read-planner.ts";
import type { KafkaContext } from "../handler.ts";
import type { FetchSession, SessionPartition } from "./session.ts";

/** Enough to keep a consumer busy for a few round trips to a bucket. */
const RESPONSES_AHEAD = 6;
/** Blocks for a consumer that takes longer over a response might be evicted before it gets to them. */
const QUICK_MS_MAX = READ_AHEAD_EXPIRY_MS / 4;
/** A partition's next page may cover this many times the offsets of the last full one. */
const PAGE_GROWTH_MAX = 1.25;

export class Prefetcher {
  constructor(
    private readonly context: Pick<KafkaContext, "clock" | "engine">,
    private readonly session: FetchSession,
    private readonly responseBytes: number,
    /** Whether the partition's next page has to come from the store. */
    private readonly isCold: (partition: SessionPartition) => boolean,
  ) {}

  isNeededFor(partition: SessionPartition): boolean {
    return this.#prefetchedBytes(partition) === null && this.isCold(partition);
  }

  /** Resolves once about `bytes` of the leading partitions are being loaded. Never rejects. */
  async start(partitions: readonly SessionPartition[], bytes: number, isOptional = false): Promise<void> {
    const { clock, engine } = this.context;
    const wanted = partitions.filter((partition) => this.isNeededFor(partition));
    const reads = wanted.map((partition) => this.#readOf(partition));
    const sizes = await engine.prefetch(reads, bytes, isOptional);
    for (const [at, size] of sizes.entries()) {
      const partition = wanted[at];
      if (partition !== undefined && partition.request.fetchOffset === reads[at]?.from) {
        partition.prefetch = { bytes: size, atMs: clock.monotonicMs() };
      }
    }
  }

  /** Call it with the partitions that a response had no room for, in their order. */
  lookAhead(partitions: readonly SessionPartition[]): void {
    const { session, responseBytes } = this;
    const nowMs = this.context.clock.monotonicMs();
    const isQuick = nowMs - session.filledMs < QUICK_MS_MAX;
    session.filledMs = nowMs;
    if (!isQuick) return;
    const missingBytes = partitions.reduce((left, each) => left - (this.#prefetchedBytes(each) ?? 0), RESPONSES_AHEAD * responseBytes);
    // Smaller steps would make smaller requests.
    if (missingBytes >= 2 * responseBytes) void this.start(partitions, missingBytes, true);
  }

  #prefetchedBytes({ prefetch }: SessionPartition): number | null {
    return prefetch !== null && this.context.clock.monotonicMs() - prefetch.atMs < READ_AHEAD_EXPIRY_MS ? prefetch.bytes : null;
  }

  /** Batches that are decompressed for the consumer reach its limit with fewer stored bytes, so the offsets are bounded too. */
  #readOf({ topic, streamId, end, request }: SessionPartition): PlannedRead {
    const { fullPage } = this.session;
    const from = Number(request.fetchOffset);
    const pageEnd = fullPage?.topic === topic ? from + Math.ceil(fullPage.offsetCount * PAGE_GROWTH_MAX) : end;
    return { streamId, from, end: Math.min(end, pageEnd), bytes: Math.min(request.partitionMaxBytes, this.responseBytes) };
  }
}
