/**
 * Gives many outputs or steps real streams of their own at once ("spills" them, see `../job-streams.ts`). That is needed in two cases:
 * when the pattern of a subscription or a group begins to match the outputs, and before the queue is deleted. Each stream costs memory
 * on every node, so their number is limited.
 *
 * The records come from three places. Inline ones are in the queue's state. Packed ones (of ended jobs) and parked ones (of jobs that are
 * dead or asleep) are in hidden streams, in records that are called packs.
 */
import { memberOf, stringMemberOf } from "../../../../../lib/encoding/json-text.ts";
import { PicoError } from "../../../../../lib/errors.ts";
import { listOutputs } from "../../../definitions/output-streams.ts";
import { chunksOf } from "../../../state/format/state-table.ts";
import { isMarker } from "../../../state/job-streams/inline-streams.ts";
import type { ParkedJob } from "../../../state/job-streams/parked-jobs.ts";
import { isOutput, nameOfKey } from "../base/job-stream-names.ts";
import type { StorageContext } from "../base/storage-context.ts";
import type { PackReader } from "../packs/pack-reader.ts";
import type { ParkedCopy } from "../packs/parked-format.ts";
import type { ParkedStreams } from "../packs/parked-streams.ts";
import type { Spiller } from "./spiller.ts";

/** The most inline and packed outputs that one call spills. Parked outputs have a limit of their own. */
export const SPILLED_OUTPUTS_MAX = 10_000;
/** The most parked outputs or steps that one call spills, as a share of `sleepersMax`, the queue's limit of sleeping jobs. */
const SPILLED_PARKED_SHARE = 0.5;
const SLICE_JOBS = 1000;

export class BulkSpills {
  constructor(
    private readonly context: StorageContext,
    private readonly spiller: Spiller,
    private readonly packs: PackReader,
    private readonly parked: ParkedStreams,
  ) {}

  /**
   * Spills the newest outputs, and returns false if the limit has left older ones out.
   *
   * With `countsSpilled`, outputs that were spilled earlier count towards the limit. Without that, a second call would go on to older
   * outputs, and an existing subscription would take those for new ones.
   */
  async spillNewestOutputs({ countsSpilled }: { readonly countsSpilled: boolean }): Promise<boolean> {
    // The parked outputs are spilled last, and even if spilling the others fails.
    const parked = this.#newestParkedOutputs(countsSpilled);
    const isComplete = await this.#spillInlineAndPacked(countsSpilled).finally(() => this.spiller.spillEach(parked.names));
    return isComplete && parked.isComplete;
  }

  get #parkedMax(): number {
    return Math.ceil(SPILLED_PARKED_SHARE * this.context.state.sleepersMax);
  }

  /** Chooses the parked outputs to spill. It goes through them in chunks, and keeps only the newest so far, to bound the memory. */
  #newestParkedOutputs(countsSpilled: boolean): { readonly names: string[]; readonly isComplete: boolean } {
    const { state, metadata, queueId } = this.context;
    const alreadySpilled = countsSpilled ? listOutputs(metadata.view, state.config.settings.source, queueId, this.#parkedMax) : [];
    const countMax = this.#parkedMax - alreadySpilled.length;
    let newest: ParkedJob[] = [];
    let count = 0;
    for (const jobs of chunksOf(state.parkedIndex.of("output").all(), this.#parkedMax)) {
      count += jobs.length;
      newest = [...jobs.reverse(), ...newest].sort((left, right) => right.timestampMs - left.timestampMs).slice(0, countMax);
    }
    return { names: newest.map((origin) => nameOfKey(this.context, { kind: "output", origin })), isComplete: count <= countMax };
  }

  async #spillInlineAndPacked(countsSpilled: boolean): Promise<boolean> {
    const inline = [...this.context.state.inlineStreams.all()].filter(({ name }) => isOutput(name));
    const names = new Set(
      inline
        .filter((each) => !isMarker(each))
        .map(({ name }) => name)
        .reverse(),
    );
    // A marker is an output without events, which says that the output has been spilled or discarded. Older copies of it are skipped.
    const withMarker = new Set(inline.filter(isMarker).map(({ name }) => name));
    let isComplete = names.size <= SPILLED_OUTPUTS_MAX;
    // Spill the inline outputs, which are the newest, before reading any pack. They then get their streams even if a read fails.
    await this.spiller.spillEach([...names].slice(0, SPILLED_OUTPUTS_MAX));
    // Add the packed outputs, newest first, until the limit is reached.
    for await (const { jobs } of this.packs.newestFirst()) {
      for (const { origin, eventCount } of jobs.toReversed()) {
        const name = nameOfKey(this.context, { kind: "output", origin });
        // A packed output without events is a marker too.
        if (eventCount === 0) withMarker.add(name);
        if (withMarker.has(name) || names.has(name)) continue;
        // Each marker stands for an output that was spilled earlier.
        if (names.size + (countsSpilled ? withMarker.size : 0) < SPILLED_OUTPUTS_MAX) names.add(name);
        else isComplete = false;
      }
      if (!isComplete) break;
    }
    // `names` still begins with the inline outputs, which have their streams by now.
    await this.spiller.spillEach([...names].slice(0, SPILLED_OUTPUTS_MAX));
    return isComplete;
  }

  /**
   * Spills the steps that name a child job without a result, so that the child can be cancelled after the queue is deleted. (A call is the
   * step that lists a job's children.) All inline steps are spilled without that check. Throws `conflict`, and spills nothing, if too many
   * parked steps need a stream.
   */
  async spillStepsWithCalls(): Promise<void> {
    const { state, clock } = this.context;
    const inline = Array.from(state.inlineStreams.all(), ({ name }) => name).filter((name) => !isOutput(name));
    const parked: string[] = [];
    for (const slice of chunksOf(state.parkedIndex.of("steps").copy().all(), SLICE_JOBS)) {
      for (const origin of slice.sort((left, right) => left.packOffset - right.packOffset)) {
        const name = nameOfKey(this.context, { kind: "steps", origin });
        // The copy is null if the steps have left their pack meanwhile. They are then spilled without the check.
        if (await this.parked.with(name, (copy) => copy === null || mayHaveUnfinishedChild(copy))) parked.push(name);
      }
      if (parked.length > this.#parkedMax) throw tooManyParents(this.#parkedMax);
      await new Promise<void>((resolve) => clock.soon(resolve));
    }
    await this.spiller.spillEach([...inline, ...parked]);
  }
}

/** Whether the steps list more children than results. `workflows/steps/call-format.ts` describes the `call` and `ended` records. */
function mayHaveUnfinishedChild({ texts }: ParkedCopy): boolean {
  const withResult = new Set<string>();
  let childCount = 0;
  for (const text of texts) {
    const type = stringMemberOf(text, "type");
    // The values of other steps, and the results of children, may be too large to parse.
    const value = memberOf(text, "value") ?? "{}";
    if (type === "call") childCount += JSON.parse(value).refs.length;
    if (type === "ended" && stringMemberOf(memberOf(value, "end") ?? "{}", "type") === "result") {
      withResult.add(`${memberOf(value, "index")} ${stringMemberOf(text, "name")}`);
    }
  }
  return withResult.size < childCount;
}

function tooManyParents(countMax: number): PicoError {
  const problem = `more than ${countMax} of the queue's jobs have unfinished or dead children, and a delete lacks the memory to cancel them`;
  return new PicoError("conflict", `${problem}; purge its jobs and its dead letters, which does that, and delete it a few minutes later`);
}
