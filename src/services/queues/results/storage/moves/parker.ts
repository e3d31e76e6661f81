/**
 * Parks the outputs and steps of jobs that are dead, asleep or waiting for their next attempt, so that they take almost no memory.
 *
 * To park records is to move them from the queue's state ("inline") into a hidden stream, where one record (a pack) has those of many
 * jobs (`../packs/parked-format.ts`). Reads go to the pack, and the next append makes the records inline again.
 *
 * Invariants:
 * - A job's output or steps are never both inline and parked. One write of the state removes them from one place, and adds
 *   them to the other.
 * - A pack is durable before the state points to it. A crash in between leaves a pack that nothing uses.
 * - One call of `park` runs at a time, so every pack before the stored end of the stream (`ParkingProgress.end`) is either in the
 *   state's index or unused, and a trim cannot remove a pack that is about to be indexed.
 */
import { TurnsByName } from "../../../../../lib/async/turns-by-name.ts";
import { KIB, MIB } from "../../../../../lib/units.ts";
import type { InlineStream } from "../../../state/job-streams/inline-streams.ts";
import { keyOfName } from "../base/job-stream-names.ts";
import type { StorageContext } from "../base/storage-context.ts";
import { encodeParkedPack, parkedStreamName } from "../packs/parked-format.ts";
import type { Spiller } from "./spiller.ts";

/** A pack ends once it has this size, because a lookup decodes all of it. */
const PACK_BYTES = 32 * KIB;
/**
 * The size at which an append is full. It is low because JSON escaping can double the texts, and the last job can exceed it. The append
 * must still fit a request to a node with little memory.
 */
const APPEND_BYTES = MIB / 2;

export class Parker {
  readonly #appends = new TurnsByName();

  constructor(
    private readonly context: StorageContext,
    private readonly spiller: Spiller,
  ) {}

  /** Each item is the output or the steps of one job. Parks them, except for any that grow or move elsewhere during the call. */
  async park(streams: readonly InlineStream[]): Promise<void> {
    if (streams.length === 0) return;
    const { cluster, queueId, store } = this.context;
    await store();
    // `isSettlement` lets a nearly full disk accept this write for longer than those of clients, because workers depend on it.
    await cluster.ensure(parkedStreamName(queueId), undefined, null, { isSettlement: true });
    // Split twice: into appends, and each append into packs. The filter is lazy, so it sees what has changed during earlier appends.
    const parkable = streams.values().filter((inline) => this.#mayPark(inline));
    await this.#appends.run("", async () => {
      for (const part of splitBySize(parkable, APPEND_BYTES)) await this.#append([...splitBySize(part, PACK_BYTES)]);
    });
  }

  /** Resolves once the packs that are being appended are stored, or have failed. */
  catchUp(): Promise<void> {
    return this.#appends.catchUp("");
  }

  async #append(packs: readonly (readonly InlineStream[])[]): Promise<void> {
    const { state, cluster, queueId, write } = this.context;
    // An append to a job's records changes the same object, so only their number shows whether they have grown since.
    const countsWhenEncoded = new Map(packs.flat().map((inline) => [inline, inline.texts.length]));
    const records = packs.map(encodeParkedPack);
    const { offset } = await cluster.append(parkedStreamName(queueId), records, null, undefined, { isSettlement: true });
    // Point the state to the new packs. Records that have grown or moved during the append stay where they are.
    for (const [at, pack] of packs.entries()) {
      for (const inline of pack) {
        // The key is the kind (output or steps) and the job, by which the index knows the records.
        const key = keyOfName(inline.name);
        if (key === null || inline.texts.length !== countsWhenEncoded.get(inline) || !this.#mayPark(inline)) continue;
        state.inlineStreams.change({ kind: "parked", name: inline.name });
        state.parkedIndex.set(key, offset + at);
      }
    }
    state.parkedIndex.setProgress({ end: offset + packs.length });
    write();
  }

  /** Whether the records are still in the state, and are not on their way into a real stream of their own. */
  #mayPark(inline: InlineStream): boolean {
    return this.context.state.inlineStreams.find(inline.name) === inline && this.spiller.mayPackOrPark(inline);
  }
}

/** Splits the list into consecutive parts. A part ends with the item that brings it to `partBytes` or above. */
function* splitBySize(streams: Iterable<InlineStream>, partBytes: number): Generator<InlineStream[]> {
  let part: InlineStream[] = [];
  let sizeBytes = 0;
  for (const inline of streams) {
    part.push(inline);
    sizeBytes += inline.sizeBytes;
    if (sizeBytes < partBytes) continue;
    yield part;
    part = [];
    sizeBytes = 0;
  }
  if (part.length > 0) yield part;
}
