/** Finds the records of a queue's entries. Those that have just been ingested are still in memory, and the others are read again. */
import type { StoredRecord } from "../../../engine/records/record.ts";
import { mapConcurrently } from "../../../lib/async/map-concurrently.ts";
import { isPicoError, type PicoError } from "../../../lib/errors.ts";
import { MIB } from "../../../lib/units.ts";
import type { ClusterStreams } from "../../cluster/cluster-streams.ts";
import { sizeOf } from "../../topics/segments/merge-runs.ts";
import type { Position } from "../state/entries/entry.ts";

const CACHE_BYTES = 4 * MIB;
/** What a cached record costs beyond its bytes. */
const RECORD_OVERHEAD_BYTES = 256;
/** Records that are at most this far apart are read together. */
const GROUP_GAP = 32;
const CONCURRENT_READS_MAX = 8;

/** `missing` means that the record no longer exists. */
export type Found = StoredRecord | "missing" | PicoError;

export class Records {
  readonly #cache = new Map<Position, StoredRecord>();
  #cachedBytes = 0;

  /** `sharedBytesMax` may lower the size of the cache, if the queue shares its memory with others. */
  constructor(
    private readonly cluster: ClusterStreams,
    private readonly sharedBytesMax: () => number = () => CACHE_BYTES,
  ) {}

  /** A full cache keeps its older records, because they are delivered first. */
  remember(position: Position, record: StoredRecord): void {
    if (this.#cachedBytes >= Math.min(CACHE_BYTES, this.sharedBytesMax())) return;
    this.#cache.set(position, record);
    this.#cachedBytes += sizeOf(record) + RECORD_OVERHEAD_BYTES;
  }

  /** A cached record keeps the whole page or WAL segment that it is part of in memory, so none may stay for long. */
  clear(): void {
    this.#cache.clear();
    this.#cachedBytes = 0;
  }

  /**
   * Returns the records at the positions. Once it has read `bytesMax`, it starts no more reads, and the result lacks the remaining
   * positions. The cache is keyed by the object that was passed to `remember`, and serves each record once.
   */
  async load<Wanted extends Position>(positions: readonly Wanted[], bytesMax: number): Promise<Map<Wanted, Found>> {
    const found = new Map<Wanted, Found>();
    const missing: Wanted[] = [];
    let sizeBytes = 0;
    for (const position of positions) {
      const record = this.#cache.get(position);
      if (record === undefined) missing.push(position);
      else {
        this.#cache.delete(position);
        this.#cachedBytes -= sizeOf(record) + RECORD_OVERHEAD_BYTES;
        found.set(position, record);
      }
    }
    const readGroup = async (group: readonly Wanted[]): Promise<void> => {
      const end = (group.at(-1)?.offset ?? 0) + 1;
      for (let rest = group; rest[0] !== undefined && sizeBytes < bytesMax; rest = rest.filter((position) => !found.has(position))) {
        try {
          const { records, next } = await this.cluster.readRange(rest[0].streamId, rest[0].offset, end);
          const byOffset = new Map(records.map((record) => [record.offset, record]));
          for (const position of rest.filter(({ offset }) => offset < next)) {
            const record = byOffset.get(position.offset);
            found.set(position, record ?? "missing");
            sizeBytes += record === undefined ? 0 : sizeOf(record);
          }
        } catch (error) {
          if (!isPicoError(error)) throw error;
          for (const position of rest) found.set(position, error);
        }
      }
    };
    if (missing.length > 0) await mapConcurrently(groupNearby(missing), CONCURRENT_READS_MAX, readGroup);
    return found;
  }
}

/**
 * Groups nearby positions of a stream so that each group is read as one range. The groups keep the order of the positions, so that
 * a limit on bytes leaves out the last ones.
 */
function groupNearby<Wanted extends Position>(positions: readonly Wanted[]): Wanted[][] {
  const groups: Wanted[][] = [];
  const latest = new Map<number, Wanted[]>();
  for (const position of positions) {
    const group = latest.get(position.streamId);
    const distance = position.offset - (group?.at(-1)?.offset ?? 0);
    if (group !== undefined && distance > 0 && distance <= GROUP_GAP) group.push(position);
    else {
      const started = [position];
      latest.set(position.streamId, started);
      groups.push(started);
    }
  }
  return groups;
}
