/** Gives many outputs or steps their own streams: for a pattern that begins to match them, and before their queue is deleted. */
import { listOutputs } from "../output-streams.ts";
import { chunksOf } from "../state/format/state-table.ts";
import { isMarker } from "../state/job-streams/inline-streams.ts";
import type { ParkedJob } from "../state/job-streams/parked-jobs.ts";
import { isOutput, nameOfKey } from "./job-stream-names.ts";
import type { PackReader } from "./pack-reader.ts";
import type { ParkedCopy } from "./parked-format.ts";
import type { ParkedStreams } from "./parked-streams.ts";
import type { Spiller } from "./spiller.ts";
import type { StorageContext } from "./storage-context.ts";

/** The most outputs that get a stream together, for a reader of the view that comes late. As many parked ones may come on top. */
export const SPILLED_OUTPUTS_MAX = 10_000;
const SLICE_JOBS = 1000;

export class BulkSpills {
  constructor(
    private readonly context: StorageContext,
    private readonly spiller: Spiller,
    private readonly packs: PackReader,
    private readonly parked: ParkedStreams,
  ) {}

  /**
   * Returns false if some outputs were left out. With `countsRevealed`, those that have got their streams earlier count too. A repeat then
   * reaches no older ones, which an existing subscription would take for new.
   */
  async spillNewestOutputs({ countsRevealed }: { readonly countsRevealed: boolean }): Promise<boolean> {
    const parked = this.#newestParkedOutputs(countsRevealed);
    const isComplete = await this.#spillInlineAndPacked(countsRevealed).finally(() => this.spiller.spillEach(parked.names));
    return isComplete && parked.isComplete;
  }

  #newestParkedOutputs(countsRevealed: boolean): { readonly names: string[]; readonly isComplete: boolean } {
    const { state, metadata, queueId } = this.context;
    const revealed = countsRevealed ? listOutputs(metadata.view, state.config.settings.source, queueId, SPILLED_OUTPUTS_MAX) : [];
    const countMax = SPILLED_OUTPUTS_MAX - revealed.length;
    let newest: ParkedJob[] = [];
    let count = 0;
    for (const jobs of chunksOf(state.parkedIndex.of("output").all(), SPILLED_OUTPUTS_MAX)) {
      count += jobs.length;
      newest = [...jobs.reverse(), ...newest].sort((left, right) => right.timestampMs - left.timestampMs).slice(0, countMax);
    }
    return { names: newest.map((origin) => nameOfKey(this.context, { kind: "output", origin })), isComplete: count <= countMax };
  }

  async #spillInlineAndPacked(countsRevealed: boolean): Promise<boolean> {
    const inline = [...this.context.state.inlineStreams.all()].filter(({ name }) => isOutput(name));
    const names = new Set(
      inline
        .filter((each) => !isMarker(each))
        .map(({ name }) => name)
        .reverse(),
    );
    const hidden = new Set(inline.filter(isMarker).map(({ name }) => name));
    let isComplete = names.size <= SPILLED_OUTPUTS_MAX;
    // The newest go first, so that a pack that cannot be read does not take them with it.
    await this.spiller.spillEach([...names].slice(0, SPILLED_OUTPUTS_MAX));
    for await (const { jobs } of this.packs.newestFirst()) {
      for (const { origin, eventCount } of jobs.toReversed()) {
        const name = nameOfKey(this.context, { kind: "output", origin });
        if (eventCount === 0) hidden.add(name);
        if (hidden.has(name) || names.has(name)) continue;
        if (names.size + (countsRevealed ? hidden.size : 0) < SPILLED_OUTPUTS_MAX) names.add(name);
        else isComplete = false;
      }
      if (!isComplete) break;
    }
    await this.spiller.spillEach([...names].slice(0, SPILLED_OUTPUTS_MAX));
    return isComplete;
  }

  /** Spills at least those steps that name children. */
  async spillStepsWithCalls(): Promise<void> {
    const { state } = this.context;
    const parked = state.parkedIndex.of("steps").copy();
    await this.spiller.spillEach(Array.from(state.inlineStreams.all(), ({ name }) => name).filter((name) => !isOutput(name)));
    for (const slice of chunksOf(parked.all(), SLICE_JOBS)) {
      const names: string[] = [];
      for (const origin of slice.sort((left, right) => left.packOffset - right.packOffset)) {
        const name = nameOfKey(this.context, { kind: "steps", origin });
        if (await this.parked.with(name, (copy) => copy === null || hasCall(copy))) names.push(name);
      }
      await this.spiller.spillEach(names);
    }
  }
}

function hasCall({ texts }: ParkedCopy): boolean {
  return texts.some((text) => JSON.parse(text).type === "call");
}
