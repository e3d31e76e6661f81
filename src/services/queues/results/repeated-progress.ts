/**
 * Keeps the reports that a workflow makes again in its replays from its readers. There are two ways:
 *
 * - A worker gets the digests of the stored reports when its delivery starts, and sends no repeat (`wire/repeated-reports.ts`).
 * - A worker that has not got them, or does not use them, sends all its reports, and lists those of its replay as `replayed`. The repeats
 *   among them are stored with a flag, because a reader that starts over at each `started` event may need their values.
 *
 * In case of doubt a report is no repeat, because a reader must lose nothing.
 */
import { LruMap } from "../../../lib/collections/lru-map.ts";
import { toJsonLine } from "../../../lib/encoding/json-text.ts";
import { isPicoError } from "../../../lib/errors.ts";
import { MIB } from "../../../lib/units.ts";
import type { JobStreamSource } from "../core/job-stream-types.ts";
import type { Report } from "../definitions/queue-service.ts";
import { digestOfReport, readStoredReports, type StoredReports } from "./stored-reports.ts";

/** The size of the cache `#remainingByReceipt`, in approximate bytes. It has room for the most digests that an output can have. */
const CACHE_WEIGHT_MAX = 8 * MIB;
/** About how many bytes an entry of a map takes. */
const ENTRY_WEIGHT = 80;

/** How often each digest occurs. */
type Counts = Map<string, number>;

export class RepeatedProgress {
  /** What each delivery may still repeat, by its receipt. A replay makes many requests, and only the first has to read the output. */
  #remainingByReceipt: LruMap<string, Counts> | null = null;

  constructor(private readonly streams: Pick<JobStreamSource, "open">) {}

  /** Returns null if there is no output of this name, or if it cannot be read. Call it under the output's lock. */
  async readStored(name: string): Promise<StoredReports | null> {
    try {
      const output = await this.streams.open(name);
      return output === null ? null : await readStoredReports(output);
    } catch (error) {
      if (isPicoError(error)) return null;
      throw error;
    }
  }

  /**
   * Returns the indexes of the repeats in `progress`. `name` is that of the output, and `replayed` has the indexes of the values that were
   * reported during the replay. Call it under the output's lock, before the report is appended.
   */
  async find(name: string, { receipt, isStart, progress, replayed = [] }: Report): Promise<ReadonlySet<number>> {
    const remaining = this.#remainingByReceipt?.touch(receipt) ?? (await this.#load(name, receipt, isStart));
    const replayedIndexes = new Set(replayed);
    const repeats = new Set<number>();
    for (const [index, value] of progress.entries()) {
      if (replayedIndexes.has(index) && decrement(remaining, digestOfReport(toJsonLine(value)))) repeats.add(index);
    }
    return repeats;
  }

  clearCache(): void {
    this.#remainingByReceipt = null;
  }

  /** With `isStart`, the delivery's `started` event is still to be appended, so the output's latest events are those of another. */
  async #load(name: string, receipt: string, isStart: boolean): Promise<Counts> {
    const stored = await this.readStored(name);
    const remaining = isStart || stored === null ? countEach(stored?.digests ?? []) : stored.countRemaining();
    this.#remainingByReceipt ??= new LruMap(CACHE_WEIGHT_MAX);
    this.#remainingByReceipt.set(receipt, remaining, ENTRY_WEIGHT * (remaining.size + 1));
    return remaining;
  }
}

function countEach(digests: readonly string[]): Counts {
  const counts: Counts = new Map();
  for (const digest of digests) counts.set(digest, (counts.get(digest) ?? 0) + 1);
  return counts;
}

/** Lowers the digest's count by one. Returns false if the count was already 0. */
function decrement(counts: Counts, digest: string): boolean {
  const count = counts.get(digest) ?? 0;
  if (count > 0) counts.set(digest, count - 1);
  return count > 0;
}
