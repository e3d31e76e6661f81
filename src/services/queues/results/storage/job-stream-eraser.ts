/**
 * Lists and removes outputs and steps for an erasure (`erasure/own-streams.ts`), in each of the places that `job-streams.ts` describes.
 * It decides nothing, and it deletes no steps, whose children must be cancelled first.
 *
 * A pack cannot be changed. So the records that must stay are moved out of it, and the erasure then removes the whole pack. Every method can
 * be repeated, and leaves the old packs where they are, so that a repeat after a crash finds them again.
 */

import type { StreamEntry } from "../../../../metadata/state/entries.ts";
import { isJobOutput } from "../../../../metadata/state/job-outputs.ts";
import { isRemovedEvent, outputPrefix } from "../../definitions/output-streams.ts";
import { stepStreamPrefix } from "../../definitions/step-stream-names.ts";
import type { JobKey } from "../../state/format/job-key.ts";
import type { PackBlock } from "../../state/format/record.ts";
import { isMarker, toRow } from "../../state/job-streams/inline-streams.ts";
import type { JobStreamKey } from "../../state/job-streams/parked-index.ts";
import type { JobKeys } from "./base/job-keys.ts";
import { isOutput, keyOfName, outputNameOf } from "./base/job-stream-names.ts";
import type { OwnStreams } from "./base/own-streams.ts";
import type { StorageContext } from "./base/storage-context.ts";
import type { Packer } from "./moves/packer.ts";
import type { ParkedTrimmer } from "./moves/parked-trimmer.ts";
import type { Parker } from "./moves/parker.ts";
import type { Spiller } from "./moves/spiller.ts";
import { parkedPackOf } from "./packs/loaded-streams.ts";
import { decodePack, type Pack, type PackedJob, packStreamPrefix } from "./packs/pack-format.ts";
import type { PackReader } from "./packs/pack-reader.ts";
import { decodeParkedPack, parkedStreamName } from "./packs/parked-format.ts";
import type { ParkedStreams } from "./packs/parked-streams.ts";

/** One job's output or steps, as one place has them. Other places may have older or newer copies. */
export interface StoredCopy extends JobStreamKey {
  readonly name: string;
  readonly jobKey: JobKey;
  /** Returns the records, or null if they are in a real stream. */
  texts(): readonly string[] | null;
}

export interface StoredPack {
  readonly offset: number;
  /** Null for a pack of parked records. */
  readonly block: PackBlock | null;
  readonly copies: readonly StoredCopy[];
}

export interface JobStreamPlaces {
  readonly keys: JobKeys;
  readonly own: OwnStreams;
  readonly packs: PackReader;
  readonly parked: ParkedStreams;
  readonly packer: Packer;
  readonly parker: Parker;
  readonly spiller: Spiller;
  readonly trimmer: ParkedTrimmer;
}

export class JobStreamEraser {
  constructor(
    private readonly context: StorageContext,
    private readonly places: JobStreamPlaces,
  ) {}

  /** Resolves once the records that are on their way to another place have arrived. */
  async afterMoves(): Promise<void> {
    const { packer, parker, spiller } = this.places;
    await Promise.all([packer.catchUp(), parker.catchUp(), spiller.afterAllMoves()]);
  }

  listInline(): StoredCopy[] {
    const streams = [...this.context.state.inlineStreams.all()].filter(({ texts }) => texts.length > 0);
    return streams.flatMap(({ name, jobKey, texts }) => copyOf(name, jobKey, texts));
  }

  /** Lists some real streams whose names sort after `after`. `last` is the next value for that, or null if there are no more. */
  listOwnStreams(after: string, limit: number): { readonly copies: StoredCopy[]; readonly last: string | null } {
    const { metadata, state, queueId } = this.context;
    const { view } = metadata;
    // The names of outputs begin with a slash, and so sort before those of steps.
    const outputs = view.listStreams(outputPrefix(state.config.settings.source, queueId), after, limit);
    const streams = outputs.length > 0 ? outputs : view.listStreams(stepStreamPrefix(queueId), after, limit);
    const copies = streams
      .filter((stream) => !isOutput(stream.name) || isJobOutput(view, stream))
      .flatMap(({ name }) => copyOf(name, state.ownStreamKeys.find(name), null));
    return { copies, last: streams.at(-1)?.name ?? null };
  }

  /** The streams of parked records and of packed outputs. */
  get packStreams(): StreamEntry[] {
    const { metadata, queueId } = this.context;
    const parked = metadata.view.streamByName(parkedStreamName(queueId));
    const packed = metadata.view.listStreams(packStreamPrefix(queueId), null, Number.POSITIVE_INFINITY);
    return parked === null ? [...packed] : [parked, ...packed];
  }

  /** Reads one page of one of `packStreams`. It includes the packs and the copies to which nothing points. */
  async readPacks({ streamId, name }: StreamEntry, from: number, to: number): Promise<{ packs: StoredPack[]; next: number }> {
    const { records, queueId } = this.context;
    const page = await records.readRange(streamId, from, to);
    const packs = page.records.map((record): StoredPack => {
      const { offset } = record;
      if (name === parkedStreamName(queueId)) {
        const copies = [...decodeParkedPack(record, name).values()].flatMap((copy) => copyOf(copy.name, copy.jobKey, copy.texts));
        return { offset, block: null, copies };
      }
      const pack = decodePack(record, name);
      const block = { ttlSeconds: Number(name.slice(packStreamPrefix(queueId).length)), segmentId: pack.segmentId, block: pack.block };
      return { offset, block, copies: pack.jobs.filter(({ eventCount }) => eventCount > 0).map((job) => this.#packedCopyOf(pack, job)) };
    });
    return { packs, next: page.next };
  }

  isParkedAt(name: string, packOffset: number): boolean {
    return parkedPackOf(this.context.state, name) === packOffset;
  }

  /** Removes an output from every place but the packs. Its job must have ended. */
  async removeOutput(name: string): Promise<void> {
    const { state, store } = this.context;
    const { own, parked, spiller } = this.places;
    // A create that has timed out could still take effect, and bring the output back. So its spill is finished first.
    if (state.inlineStreams.find(name)?.wantsStream === true) await spiller.spillIfAny(name);
    while (spiller.isMoving(name)) await spiller.afterMoves(name);
    parked.remove(name);
    const inline = state.inlineStreams.find(name);
    if (inline !== undefined && !isMarker(inline)) state.inlineStreams.change({ kind: "dropped", name });
    if (!own.exists(name)) return;
    // Such a stream has nothing of its job, and tells a page that polls it how the job has ended.
    if (await this.#hasNoContent(name)) {
      state.ownStreamKeys.set(name, null);
      return;
    }
    await Promise.all([spiller.noteOwnStream(), store()]);
    await own.delete(name);
  }

  /** Whether the real stream is empty, or has only the event `removed`. */
  async #hasNoContent(name: string): Promise<boolean> {
    const { own } = this.places;
    const isTrimmed = (this.context.metadata.view.streamByName(name)?.startOffset ?? 0) > 0;
    const stream = isTrimmed ? null : await own.open(name);
    if (stream === null || stream.tail > 1) return false;
    return stream.tail === 0 || isRemovedEvent((await stream.read(0, 1)).records[0]?.text ?? "");
  }

  /**
   * Replaces the texts of a job's steps by as many others. Call it under their lock. Returns false, and changes nothing, if they have a real
   * stream: that could only be deleted and created again, and a delete whose outcome is unknown could then destroy them.
   */
  async replaceSteps(name: string, edit: (texts: readonly string[]) => readonly string[]): Promise<boolean> {
    const { state } = this.context;
    const { own, parked, spiller } = this.places;
    while (spiller.isMoving(name) || parked.has(name)) await (parked.has(name) ? parked.unpark(name) : spiller.afterMoves(name));
    const inline = state.inlineStreams.find(name);
    if (own.exists(name) || inline?.wantsStream === true) return false;
    if (inline !== undefined) state.inlineStreams.change({ ...toRow(inline), texts: edit(inline.texts) });
    return true;
  }

  /** Makes the pack unused. The outputs for which `isErased` returns true are dropped, and all other records stay readable. */
  vacate({ offset, block }: StoredPack, isErased: (copy: StoredCopy) => Promise<boolean>): Promise<void> {
    const { packer, trimmer } = this.places;
    return block === null ? trimmer.moveOutOf(offset) : packer.repack(block, (pack, job) => isErased(this.#packedCopyOf(pack, job)));
  }

  /** Drops what the queue still knows of removed records. */
  forgetRemoved(): void {
    const { keys, packs, parked } = this.places;
    keys.forgetDeleted();
    packs.clearCache();
    parked.clearCache();
  }

  #packedCopyOf(pack: Pack, job: PackedJob): StoredCopy {
    const { origin, jobKey } = job;
    return { kind: "output", origin, name: outputNameOf(this.context, origin), jobKey, texts: () => pack.outputOf(job).texts };
  }
}

/** Returns no copy if the name is neither that of an output nor that of steps. */
function copyOf(name: string, jobKey: JobKey, texts: readonly string[] | null): StoredCopy[] {
  const key = keyOfName(name);
  return key === null ? [] : [{ ...key, name, jobKey, texts: () => texts }];
}
