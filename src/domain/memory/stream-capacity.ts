/**
 * How many streams fit a node's memory. Every node has the metadata of all streams of its cluster, and cannot shrink that to a budget.
 * Nothing enforces the capacity, because refusing new streams would also stop the work that ends old ones.
 */

import { type Clock, sleep } from "../../lib/clock.ts";
import { formatBytes } from "../../lib/format-count.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import { KIB, MIB } from "../../lib/units.ts";
import { MEMORY_BYTES_MIN } from "./memory-budgets.ts";
import { boundsOf } from "./memory-level.ts";

/** A running node needs about 450 bytes for a stream. A restart after a crash needs this much, so it is the first thing to fail. */
const RESTART_BYTES_PER_STREAM = KIB;
/** What a restart needs without any streams, including the recovery of its WAL. */
const RESTART_BASE_BYTES = 128 * MIB;
/** What the view takes for a stream, besides its name. A partition is a segment too. */
const ENTRY_BYTES = { plain: 250, segment: 600 } as const;
/** What a node with hardly any streams uses once it has served requests. */
const EMPTY_NODE_BYTES = 64 * MIB;
/** The alert `PicoManyStreams` has the same threshold. */
const WARNING_SHARE = 0.7;
const CHECK_INTERVAL_MS = 10_000;
const WARNING_INTERVAL_MS = 3_600_000;

export interface StreamCountDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly streamCount: () => number;
  readonly stopping: AbortSignal;
}

/** Returns the number of streams with which a node can still restart in this much memory. */
export function streamCapacityOf(memoryBytes: number): number {
  return Math.floor((Math.max(memoryBytes, MEMORY_BYTES_MIN) - RESTART_BASE_BYTES) / RESTART_BYTES_PER_STREAM);
}

/** Estimates the memory of a stream's metadata. It leaves out rare fields, which the measured level covers. */
export function estimateStreamBytes(name: string, kind: keyof typeof ENTRY_BYTES): number {
  return ENTRY_BYTES[kind] + name.length;
}

/** Returns the total of those estimates at which a node has no room for further streams. */
export function streamBytesMaxOf(memoryBytes: number): number {
  return boundsOf("full", memoryBytes).endBytes - EMPTY_NODE_BYTES;
}

/** Logs a warning every hour while the streams are near the capacity or beyond it. Resolves once `stopping` aborts. */
export async function watchStreamCount({ clock, log, streamCount, stopping }: StreamCountDeps, memoryBytes: number): Promise<void> {
  const capacity = streamCapacityOf(memoryBytes);
  let warnedAtMs = Number.NEGATIVE_INFINITY;
  while (!stopping.aborted) {
    const streams = streamCount();
    if (streams >= capacity * WARNING_SHARE && clock.monotonicMs() - warnedAtMs >= WARNING_INTERVAL_MS) {
      warnedAtMs = clock.monotonicMs();
      const problem = "the cluster's streams are outgrowing this node's memory, and beyond its capacity a restart may run out of memory";
      const remedy =
        "give every node more memory, delete unused streams, redrive or purge dead letters that have output, " +
        "narrow patterns that match outputs, or shorten the TTLs of chats and of followed outputs";
      log.warn(`${problem}; ${remedy}`, { streams, capacity, memoryLimit: formatBytes(memoryBytes) });
    }
    await sleep(clock, CHECK_INTERVAL_MS, stopping);
  }
}
