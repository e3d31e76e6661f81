/**
 * Packs the outputs of a block again, without those of erased jobs. A block is a range of 128 offsets of the source, whose packs link to
 * each other (`../packs/pack-format.ts`). A gap would cut off all earlier packs, so the whole block gets new ones.
 *
 * Each new pack has the time of the one that it replaces, so no output expires earlier or later. The state points to the new packs only
 * once all are stored, so a crash leaves the block as it was.
 */

import type { NewRecord } from "../../../../../engine/records/record.ts";
import { MIB } from "../../../../../lib/units.ts";
import { formatRef } from "../../../../../wire/jobs.ts";
import type { PackBlock } from "../../../state/format/record.ts";
import type { StorageContext } from "../base/storage-context.ts";
import { directoryAfter, encodePack, type Pack, type PackedJob, type PackHeader, packStreamName } from "../packs/pack-format.ts";
import type { PackReader } from "../packs/pack-reader.ts";

/** The size at which an append is full. It can exceed this by one pack. */
const APPEND_BYTES = MIB;

export type ErasedOutputTest = (pack: Pack, job: PackedJob) => Promise<boolean>;

/** The outputs that stay of the pack at this offset, by their indexes in its `jobs`. */
interface KeptOutputs {
  readonly offset: number;
  readonly indexes: ReadonlySet<number>;
}

export class Repacker {
  constructor(
    private readonly context: StorageContext,
    private readonly reader: PackReader,
  ) {}

  /** Does nothing if the block's packs have no erased output. Nothing else may append packs meanwhile. */
  async repack(block: PackBlock, isErased: ErasedOutputTest): Promise<void> {
    const kept = await this.#findKept(block, isErased);
    if (kept === null) return;
    const offset = await this.#append(block, kept);
    this.context.state.packIndex.change({ ...block, offset });
    this.context.write();
  }

  /** Returns the packs that have the newest copy of some other output, oldest first. Returns null if no pack has an erased one. */
  async #findKept(block: PackBlock, isErased: ErasedOutputTest): Promise<KeptOutputs[] | null> {
    const kept: KeptOutputs[] = [];
    const seenRefs = new Set<string>();
    let hasErased = false;
    for await (const pack of this.reader.chainOf(block)) {
      const verdicts = await Promise.all(pack.jobs.map((job) => job.eventCount > 0 && isErased(pack, job)));
      hasErased ||= verdicts.includes(true);
      const indexes = new Set<number>();
      for (const [index, { origin, eventCount }] of pack.jobs.entries()) {
        const ref = formatRef("", origin);
        // A marker need not stay, because the copies that it hides are left out.
        if (!seenRefs.has(ref) && eventCount > 0 && verdicts[index] === false) indexes.add(index);
        seenRefs.add(ref);
      }
      if (indexes.size > 0) kept.unshift({ offset: pack.offset, indexes });
    }
    return hasErased ? kept : null;
  }

  /** Returns the offset of the newest pack that it has appended, or null if there is none. */
  async #append({ ttlSeconds, segmentId, block }: PackBlock, kept: readonly KeptOutputs[]): Promise<number | null> {
    const { cluster, queueId } = this.context;
    const name = packStreamName(queueId, ttlSeconds);
    let [tail = 0] = (await cluster.requireTails(name)).values();
    let records: NewRecord[] = [];
    let sizeBytes = 0;
    const flush = async (): Promise<void> => {
      // The packs name the offsets that they expect to get, as those of `packer.ts` do.
      await cluster.append(name, records, null, undefined, { matchTail: tail, isSettlement: true });
      tail += records.length;
      records = [];
      sizeBytes = 0;
    };

    let header: PackHeader = { segmentId, block, previous: null };
    for (const { offset, indexes } of kept) {
      const pack = await this.reader.read(ttlSeconds, offset);
      // The pack has expired meanwhile.
      if (pack === null) continue;
      const outputs = pack.jobs.filter((_, index) => indexes.has(index)).map((job) => pack.outputOf(job));
      const record = encodePack({ ...header, firstPackedAtMs: pack.packedAtMs }, outputs);
      const newOffset = tail + records.length;
      header = { segmentId, block, previous: newOffset, directory: directoryAfter(header, newOffset, outputs) };
      records.push(record);
      sizeBytes += record.body?.length ?? 0;
      if (sizeBytes >= APPEND_BYTES) await flush();
    }
    if (records.length > 0) await flush();
    return header.previous;
  }
}
