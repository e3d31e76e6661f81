/**
 * Finds the outputs of ended jobs in a queue's packs (`pack-format.ts`). A pack is one record of a hidden stream, with outputs from one
 * block, which is a range of 128 offsets of the source. A queue has one stream of packs for each TTL that it has used.
 *
 * A lookup starts at the newest pack of the job's block, to which the queue's state points, and follows the links to older packs. It stops
 * at the first pack that has the job. If the job has no events there, that is a marker, which says that the output has been discarded or
 * moved elsewhere.
 */

import { PicoError } from "../../../../../lib/errors.ts";
import { formatRef, isSameOrigin, type JobOrigin } from "../../../../../wire/jobs.ts";
import type { PackBlock } from "../../../state/format/record.ts";
import type { StorageContext } from "../base/storage-context.ts";
import { PackCache } from "./pack-cache.ts";
import { blockOf, decodePack, nextPackFor, type Pack, type PackedJob, type PackedOutput, packStreamName } from "./pack-format.ts";

export interface PackedCopy extends PackedOutput {
  readonly ttlSeconds: number;
  readonly packedAtMs: number;
}

export interface ListedCopy extends Pick<PackedJob, "origin" | "eventCount"> {
  readonly ttlSeconds: number;
}

export class PackReader {
  readonly #cache: PackCache<Pack>;

  constructor(private readonly context: StorageContext) {
    this.#cache = new PackCache(context, decodePack);
  }

  clearCache(): void {
    this.#cache.clear();
  }

  /**
   * Returns the packed output of the job that was sent at `origin`. Returns null if it was never packed, has expired, or is hidden by a
   * marker.
   */
  async find(origin: JobOrigin): Promise<PackedCopy | null> {
    for (const ttlSeconds of this.context.state.packIndex.ttls) {
      const block = { ttlSeconds, segmentId: origin.segmentId, block: blockOf(origin) };
      for await (const pack of this.chainOf(block, (each) => nextPackFor(each, origin.offset))) {
        const job = pack.jobs.find((each) => isSameOrigin(each.origin, origin));
        if (job === undefined) continue;
        if (job.eventCount > 0) return { ...pack.outputOf(job), ttlSeconds, packedAtMs: pack.packedAtMs };
        // This is a marker. It hides the older copies in this stream, but the stream of another TTL may still have the output.
        break;
      }
    }
    return null;
  }

  /** Returns the outputs of a block that `find` would find, and the number of packs that this has read. */
  async listBlock(segmentId: number, block: number): Promise<{ readonly copies: ListedCopy[]; readonly packCount: number }> {
    const copies = new Map<string, ListedCopy>();
    let packCount = 0;
    for (const ttlSeconds of this.context.state.packIndex.ttls) {
      // Only the newest pack with a job counts. If that has a marker, the job is seen but not listed, which hides its older copies.
      const seen = new Set<string>();
      for await (const pack of this.chainOf({ ttlSeconds, segmentId, block })) {
        packCount += 1;
        for (const { origin, eventCount } of pack.jobs) {
          // The job's reference, without a queue's prefix, serves as a key.
          const key = formatRef("", origin);
          if (!seen.has(key) && eventCount > 0) copies.set(key, { origin, eventCount, ttlSeconds });
          seen.add(key);
        }
      }
    }
    return { copies: [...copies.values()], packCount };
  }

  /**
   * Yields the packs of all blocks and TTLs, newest first. It reads the streams backwards rather than following links, so it also yields
   * any pack that was appended just before a crash, and to which nothing points.
   */
  async *newestFirst(): AsyncGenerator<Pack> {
    const { state, metadata, cluster, queueId } = this.context;
    // Merges the streams of all TTLs. This list has each stream's newest pack that has not been yielded yet, with the newest of all last.
    const newestOfEachStream: { readonly ttlSeconds: number; readonly pack: Pack }[] = [];
    const readBefore = async (ttlSeconds: number, end: number): Promise<void> => {
      const startOffset = metadata.view.streamByName(packStreamName(queueId, ttlSeconds))?.startOffset ?? end;
      let pack: Pack | null = null;
      // An erasure leaves gaps.
      for (let offset = end - 1; pack === null && offset >= startOffset; offset--) pack = await this.read(ttlSeconds, offset);
      if (pack !== null) newestOfEachStream.push({ ttlSeconds, pack });
      newestOfEachStream.sort((left, right) => left.pack.packedAtMs - right.pack.packedAtMs);
    };
    for (const ttlSeconds of state.packIndex.ttls) {
      const [tail = 0] = (await cluster.requireTails(packStreamName(queueId, ttlSeconds))).values();
      await readBefore(ttlSeconds, tail);
    }
    for (let newest = newestOfEachStream.pop(); newest !== undefined; newest = newestOfEachStream.pop()) {
      yield newest.pack;
      await readBefore(newest.ttlSeconds, newest.pack.offset);
    }
  }

  /** Resolves with null if the block has no pack, or if all have been trimmed. */
  async newestOf(block: PackBlock): Promise<Pack | null> {
    for await (const pack of this.chainOf(block)) return pack;
    return null;
  }

  /**
   * Yields the packs of a block, newest first. `nextOf` returns the offset of the pack to read after a given one, or null to stop. By
   * default that is the previous pack, whereas `find` skips those that lack its job.
   */
  async *chainOf(block: PackBlock, nextOf = (pack: Pack): number | null => pack.previous): AsyncGenerator<Pack> {
    for (let offset = this.context.state.packIndex.newestPackOf(block); offset !== null; ) {
      const pack = await this.read(block.ttlSeconds, offset);
      if (pack === null) return;
      // A pack must belong to this block, and its link must lead to an earlier offset, or the loop might never end.
      if (pack.segmentId !== block.segmentId || pack.block !== block.block || (nextOf(pack) ?? -1) >= offset) {
        const where = `record ${offset} of ${packStreamName(this.context.queueId, block.ttlSeconds)}`;
        throw new PicoError("corrupt", `${where} does not hold the results that its queue has stored there`, { where });
      }
      yield pack;
      offset = nextOf(pack);
    }
  }

  /** Resolves with null if the pack has been trimmed or erased, or has expired. */
  async read(ttlSeconds: number, offset: number): Promise<Pack | null> {
    const { metadata, queueId, nowMs } = this.context;
    const name = packStreamName(queueId, ttlSeconds);
    const pack = await this.#cache.read(name, offset);
    if (pack?.firstPackedAtMs === undefined) return pack;
    // Retention goes by the time of the record, and so removes a pack that an erasure has moved too late.
    const retentionMs = metadata.view.streamByName(name)?.settings.retention?.ms ?? Number.POSITIVE_INFINITY;
    return nowMs() - pack.firstPackedAtMs > retentionMs ? null : pack;
  }
}
