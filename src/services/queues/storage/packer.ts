/**
 * Moves the outputs of ended jobs from the queue's state into its packs.
 *
 * Invariants:
 * - Only a closed output is packed, and only if its job has no entry. So no packed output gets another event.
 * - One record of the state notes a pack and removes its outputs. A crash before that leaves a pack to which nothing points.
 * - One call of `pack` runs at a time, so a marker always comes after the copy that it hides.
 */
import { unavailable } from "../../../lib/errors.ts";
import { KIB, MIB } from "../../../lib/units.ts";
import { awaitOutcome } from "../../../metadata/log/await-outcome.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import type { JobOrigin } from "../../../wire/jobs.ts";
import { parseOutputName } from "../output-streams.ts";
import type { PackBlock } from "../state/format/record.ts";
import { type InlineStream, isMarker } from "../state/job-streams/inline-streams.ts";
import { blockOf, encodePack, type PackedOutput, packStreamName, retentionMsOf } from "./pack-format.ts";
import type { Spiller } from "./spiller.ts";
import type { StorageContext } from "./storage-context.ts";

/** A pack ends once it has this size, because a lookup reads all of it. */
const PACK_BYTES = 64 * KIB;
/** With one more output, an append must fit a request to a node with little memory, which takes 4 MiB. */
const APPEND_BYTES = 2 * MIB;

interface EndedOutput extends PackedOutput {
  readonly inline: InlineStream;
  readonly ttlSeconds: number;
}

interface PlannedPack extends PackBlock {
  readonly offset: number;
  readonly previous: number | null;
  readonly outputs: EndedOutput[];
  sizeBytes: number;
}

export class Packer {
  /** By TTL, the trim point up to which the index has forgotten its packs. */
  readonly #forgottenBelow = new Map<number, number>();

  constructor(
    private readonly context: StorageContext,
    private readonly spiller: Spiller,
  ) {}

  /** Whether retention is off for some packs, and must be turned on again once the finished jobs have caught up. */
  get isHoldingPacks(): boolean {
    return this.#streams().some(({ entry }) => entry.settings.retention === undefined);
  }

  /** Does nothing if the stream of packs with this TTL exists. */
  async createStream(ttlSeconds: number): Promise<void> {
    const { cluster, queueId } = this.context;
    const retention = { ms: retentionMsOf(ttlSeconds), bytes: null };
    await cluster.ensure(packStreamName(queueId, ttlSeconds), undefined, null, { isSettlement: true, retention });
  }

  /** Returns whether more outputs may be left. */
  async pack(): Promise<boolean> {
    const { outputs, isFull } = this.#findEnded();
    if (outputs.length === 0) return false;
    await this.context.store();
    for (const [ttlSeconds, ofTtl] of Map.groupBy(outputs, (output) => output.ttlSeconds)) await this.#append(ttlSeconds, ofTtl);
    return isFull;
  }

  #findEnded(): { readonly outputs: EndedOutput[]; readonly isFull: boolean } {
    const { state } = this.context;
    const sourceIds = new Map<number, number | undefined>();
    const hasEntry = ({ segmentId, offset, timestampMs }: JobOrigin): boolean => {
      if (!sourceIds.has(segmentId)) sourceIds.set(segmentId, state.sourceIdOf(segmentId));
      return state.entries.find(sourceIds.get(segmentId) ?? -1, offset)?.sentAtMs === timestampMs;
    };
    const outputs: EndedOutput[] = [];
    let sizeBytes = 0;
    for (const inline of state.inlineStreams.all()) {
      const { name, texts, timesMs, ttlSeconds, isClosed } = inline;
      const origin = isClosed && this.#isStaying(inline) ? parseOutputName(name)?.origin : undefined;
      if (origin === undefined || ttlSeconds === null || (!isMarker(inline) && hasEntry(origin))) continue;
      outputs.push({ origin, texts, timesMs, inline, ttlSeconds });
      sizeBytes += inline.sizeBytes;
      if (sizeBytes >= APPEND_BYTES) return { outputs, isFull: true };
    }
    return { outputs, isFull: false };
  }

  /** Whether the output is not on its way into a stream of its own. */
  #isStaying(inline: InlineStream): boolean {
    if (inline.wantsStream || this.spiller.isMoving(inline.name)) return false;
    return isMarker(inline) || !this.context.cluster.exists(inline.name);
  }

  async #append(ttlSeconds: number, outputs: readonly EndedOutput[]): Promise<void> {
    const { state, cluster, queueId, write } = this.context;
    const name = packStreamName(queueId, ttlSeconds);
    await this.createStream(ttlSeconds);
    const [tail = 0] = (await cluster.requireTails(name)).values();
    const packs = this.#plan(ttlSeconds, outputs, tail);
    // The packs name each other's offsets, so a late append of the previous coordinator must not come in between.
    const records = packs.map((pack) => encodePack(pack, pack.outputs));
    await cluster.append(name, records, null, undefined, { matchTail: tail, isSettlement: true });
    for (const { segmentId, block, offset, outputs: packed } of packs) {
      state.packIndex.change({ ttlSeconds, segmentId, block, offset });
      for (const { inline } of packed) {
        const isUnchanged = state.inlineStreams.find(inline.name) === inline && this.#isStaying(inline);
        if (isUnchanged) state.inlineStreams.change({ kind: "packed", name: inline.name, packOffset: offset });
      }
    }
    write();
  }

  #plan(ttlSeconds: number, outputs: readonly EndedOutput[], tail: number): PlannedPack[] {
    const packs: PlannedPack[] = [];
    const newestByBlock = new Map<string, PlannedPack>();
    for (const output of outputs) {
      const { segmentId } = output.origin;
      const block = blockOf(output.origin);
      const key = `${segmentId} ${block}`;
      let pack = newestByBlock.get(key);
      if (pack === undefined || pack.sizeBytes >= PACK_BYTES) {
        const previous = pack?.offset ?? this.context.state.packIndex.newestPackOf({ ttlSeconds, segmentId, block });
        pack = { ttlSeconds, segmentId, block, offset: tail + packs.length, previous, outputs: [], sizeBytes: 0 };
        packs.push(pack);
        newestByBlock.set(key, pack);
      }
      pack.outputs.push(output);
      pack.sizeBytes += output.inline.sizeBytes;
    }
    return packs;
  }

  /** Makes the index forget the packs that retention has removed. */
  followTrims(): void {
    for (const { ttlSeconds, entry } of this.#streams()) {
      if (entry.startOffset <= (this.#forgottenBelow.get(ttlSeconds) ?? 0)) continue;
      this.context.state.packIndex.forgetBelow(ttlSeconds, entry.startOffset);
      this.#forgottenBelow.set(ttlSeconds, entry.startOffset);
    }
  }

  /** Turns retention off while the stream of finished jobs is behind, because the results must still be copied from the packs. */
  async holdForFinishedJobs(): Promise<void> {
    const { clock, metadata, state, nowMs } = this.context;
    const isBehind = state.finished.isBehind(nowMs());
    for (const { ttlSeconds, entry } of this.#streams()) {
      const isHeld = entry.settings.retention === undefined;
      if (isHeld === isBehind) continue;
      const retention = { ms: isBehind ? null : retentionMsOf(ttlSeconds) };
      const proposal = metadata.propose({ type: "set_options", scopeId: entry.streamId, options: {}, retention });
      const outcome = await awaitOutcome(clock, proposal, entry.name);
      if (!outcome.applied) throw unavailable(`the retention of ${entry.name} cannot be changed now (${outcome.code})`);
    }
  }

  #streams(): { readonly ttlSeconds: number; readonly entry: StreamEntry }[] {
    const { state, metadata, queueId } = this.context;
    return state.packIndex.ttls.flatMap((ttlSeconds) => {
      const entry = metadata.view.streamByName(packStreamName(queueId, ttlSeconds));
      return entry === null ? [] : [{ ttlSeconds, entry }];
    });
  }
}
