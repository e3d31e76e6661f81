/**
 * Removes the bytes of erased jobs from all that one queue stores for itself, and lists the erasures that must follow. The jobs must have
 * been cancelled, and their records as finished jobs appended.
 *
 * | where | what the queue does | what a further erasure removes |
 * | --- | --- | --- |
 * | the state, with errors and inline records | drops the records, writes a snapshot, and trims | the trimmed records |
 * | real streams of single jobs | deletes them | the records of deleted streams |
 * | packs of outputs and of parked records | moves the other jobs out of those that have an erased one | those packs, and trimmed ones |
 *
 * The search takes many steps, between which the queue goes on, so records can move from a place that is still to be searched to one that
 * has been. But they leave their old copy in its pack, and only the state has none. So the search runs in rounds, each over the state, the
 * real streams and the packs that are new since the last, until a whole round has met nothing of an erased job.
 *
 * Nothing about the search is stored, as in `erased-jobs.ts`. A new one lists the same packs again.
 */
import { COMMANDS_PER_BATCH_MAX } from "../../../domain/limits.ts";
import { mapConcurrently } from "../../../lib/async/map-concurrently.ts";
import type { ErasedRange, FurtherErasure } from "../../../metadata/commands/erasure-commands.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import type { DeadLetters } from "../dead-letters/wiring.ts";
import { isRemovedEvent } from "../definitions/output-streams.ts";
import { textWithHash } from "../keys/key-text.ts";
import type { StoredCopy, StoredPack } from "../results/storage/job-stream-eraser.ts";
import type { JobStreamsContext } from "../results/storage/job-streams.ts";
import type { Results } from "../results/wiring.ts";
import { chunksOf } from "../state/format/state-table.ts";
import type { Workflows } from "../workflows/wiring.ts";
import type { ErasedJobTest } from "./erased-job-test.ts";
import { ErasedMessages } from "./erased-messages.ts";
import { JobVerdicts, type Verdict } from "./job-verdicts.ts";

const PAGE_STREAMS = 1000;
/** A step reads packs until it has taken this long. */
const STEP_MS = 500;
const CONCURRENT_VERDICTS_MAX = 128;
/** Keeps a command small. */
const RANGES_PER_ERASURE_MAX = 50_000;

export interface OwnStreamsFeatures {
  readonly context: JobStreamsContext;
  readonly deadLetters: DeadLetters;
  readonly results: Results;
  readonly workflows: Workflows;
  /** Writes a snapshot, and resolves once this node knows that the records before it are trimmed. */
  trimState(): Promise<void>;
}

export interface OwnStreamsResult {
  readonly further: readonly FurtherErasure[];
  /** At least this many erased jobs still had an output or steps. */
  readonly jobCount: number;
  /** The outputs and steps that may have bytes of an erased job, and stay. */
  readonly unreachedCount: number;
  /** Whether the queue has paused an erased key, or one that an earlier erasure had. */
  readonly hasPausedKeys: boolean;
}

/** How far the search has got. It is sent between nodes. */
export interface OwnStreamsProgress {
  place: "state" | "streams" | "packs" | "done";
  /** The name of the last real stream that this round has searched. */
  afterName: string;
  /** The packs that this round has yet to search. */
  unsearched: ErasedRange[];
  /** By the id of each stream of packs, where the next round begins. */
  searchedTails: Record<number, number>;
  /** Whether this round has met something of an erased job. */
  hasMetErased: boolean;
  erasedPacks: ErasedRange[];
  removedCounts: Record<StoredCopy["kind"], number>;
  /** The packs are searched only once, and the other places are counted again in each round. */
  unreachedCounts: { inPacks: number; elsewhere: number };
  /** Null until the search has ended. */
  result: OwnStreamsResult | null;
}

/** What some copies need. */
interface Findings {
  readonly erased: StoredCopy[];
  /** The steps of other jobs, which have taken erased messages. */
  readonly takers: StoredCopy[];
  readonly unknown: StoredCopy[];
  hasRunning: boolean;
}

/** Takes the next step, or the first one if `progress` is null. Returns the same progress if the step must be repeated later. */
export async function eraseFromOwnStreams(
  queue: OwnStreamsFeatures,
  erased: ErasedJobTest,
  progress: OwnStreamsProgress | null,
): Promise<OwnStreamsProgress> {
  const next = structuredClone(progress) ?? firstProgress();
  await new SearchStep(queue, erased, next).run();
  return next;
}

function firstProgress(): OwnStreamsProgress {
  return {
    place: "state",
    afterName: "",
    unsearched: [],
    searchedTails: {},
    hasMetErased: false,
    erasedPacks: [],
    removedCounts: { output: 0, steps: 0 },
    unreachedCounts: { inPacks: 0, elsewhere: 0 },
    result: null,
  };
}

class SearchStep {
  readonly #verdicts: JobVerdicts;
  readonly #messages: ErasedMessages;

  /** `run` changes `progress`. */
  constructor(
    private readonly queue: OwnStreamsFeatures,
    private readonly erased: ErasedJobTest,
    private readonly progress: OwnStreamsProgress,
  ) {
    this.#verdicts = new JobVerdicts(queue.context, queue.deadLetters.reader.index, erased);
    this.#messages = new ErasedMessages(queue.context, queue.workflows.streams, this.#verdicts);
  }

  async run(): Promise<void> {
    const { place } = this.progress;
    if (place === "state") await this.#searchState();
    else if (place === "streams") await this.#searchStreams();
    else if (place === "packs") await this.#searchPacks();
  }

  async #searchState(): Promise<void> {
    const { context, results, workflows } = this.queue;
    const { eraser } = context.jobStreams;
    // Those who follow an output learn of its job's end before it is deleted.
    await results.outputs.catchUp();
    await workflows.stepCleaner.keepUp();
    await eraser.afterMoves();
    this.progress.unreachedCounts.elsewhere = 0;
    if (await this.#eraseOutsidePacks(eraser.listInline())) this.progress.place = "streams";
  }

  async #searchStreams(): Promise<void> {
    const { progress } = this;
    const { copies, last } = this.queue.context.jobStreams.eraser.listOwnStreams(progress.afterName, PAGE_STREAMS);
    if (!(await this.#eraseOutsidePacks(copies))) return;
    progress.afterName = last ?? "";
    if (last !== null) return;
    progress.unsearched = await this.#findUnsearchedPacks();
    progress.place = "packs";
  }

  /** Returns false if it must be repeated. */
  async #eraseOutsidePacks(copies: readonly StoredCopy[]): Promise<boolean> {
    const findings = await this.#classify(copies);
    const unreachedCount = await this.#remove(findings);
    if (unreachedCount !== null) this.progress.unreachedCounts.elsewhere += unreachedCount + findings.unknown.length;
    return unreachedCount !== null;
  }

  async #findUnsearchedPacks(): Promise<ErasedRange[]> {
    const { jobStreams, cluster } = this.queue.context;
    const { searchedTails } = this.progress;
    await jobStreams.eraser.afterMoves();
    const ranges: ErasedRange[] = [];
    for (const { streamId, name, startOffset } of jobStreams.eraser.packStreams) {
      const [to = 0] = (await cluster.requireTails(name)).values();
      ranges.push({ streamId, from: Math.max(startOffset, searchedTails[streamId] ?? 0), to });
      searchedTails[streamId] = to;
    }
    // The state points to a pack only after its append has returned. Until then the pack would seem unused.
    await jobStreams.eraser.afterMoves();
    return ranges.filter(({ from, to }) => from < to);
  }

  async #searchPacks(): Promise<void> {
    const { clock, view } = this.queue.context;
    const { progress } = this;
    const untilMs = clock.monotonicMs() + STEP_MS;
    for (let [range] = progress.unsearched; range !== undefined; [range] = progress.unsearched) {
      const stream = view.streamById(range.streamId);
      const next = stream === null ? range.to : await this.#searchPage(stream, range);
      if (next < range.to) progress.unsearched[0] = { ...range, from: next };
      else progress.unsearched.shift();
      if (next === range.from || clock.monotonicMs() >= untilMs) return;
      await new Promise<void>((resolve) => clock.soon(resolve));
    }
    if (progress.hasMetErased) {
      progress.hasMetErased = false;
      progress.place = "state";
    } else {
      progress.result = await this.#finish();
      progress.place = "done";
    }
  }

  /** Returns the offset at which the search of the stream goes on. */
  async #searchPage(stream: StreamEntry, { from, to }: ErasedRange): Promise<number> {
    if (from < stream.startOffset) {
      // Parked records may have returned to the state before this trim, and no copy in a pack shows that any longer.
      this.progress.hasMetErased = true;
      return stream.startOffset;
    }
    const { packs, next } = await this.queue.context.jobStreams.eraser.readPacks(stream, from, to);
    for (const pack of packs) if (!(await this.#eraseFromPack(stream.streamId, pack))) return pack.offset;
    return next;
  }

  /** Returns false if it must be repeated. */
  async #eraseFromPack(streamId: number, pack: StoredPack): Promise<boolean> {
    const { eraser } = this.queue.context.jobStreams;
    const { progress } = this;
    const findings = await this.#classify(pack.copies);
    const isInUse = ({ name }: StoredCopy): boolean => pack.block !== null || eraser.isParkedAt(name, pack.offset);
    const unknownInUse = findings.unknown.filter(isInUse);
    // An outdated parked copy is of no use to anyone. So one without a key goes whatever its verdict, which may rest on a record that is gone.
    const hasOutdatedWithoutKey = pack.copies.some((copy) => copy.jobKey === undefined && !isInUse(copy));
    const unreachedCount = await this.#remove(findings, pack);
    if (unreachedCount === null) return false;
    progress.unreachedCounts.inPacks += unknownInUse.length;
    if (findings.erased.length + findings.takers.length === 0 && !hasOutdatedWithoutKey) return true;

    // A second verdict may differ, and the pack must be vacated in any case.
    const erasedNames = new Set(findings.erased.map(({ name }) => name));
    await eraser.vacate(pack, async (copy) => erasedNames.has(copy.name) || (await this.#verdictOf(copy)) === "erased");
    const last = progress.erasedPacks.at(-1);
    const continuesLast = last?.streamId === streamId && last.to === pack.offset;
    if (continuesLast) progress.erasedPacks.pop();
    progress.erasedPacks.push({ streamId, from: continuesLast ? last.from : pack.offset, to: pack.offset + 1 });
    return true;
  }

  async #classify(copies: readonly StoredCopy[]): Promise<Findings> {
    const findings: Findings = { erased: [], takers: [], unknown: [], hasRunning: false };
    const candidates = copies.filter(({ jobKey }) => this.#verdicts.mayHaveErasedKey(jobKey));
    await mapConcurrently(candidates, CONCURRENT_VERDICTS_MAX, async (copy) => {
      const verdict = await this.#verdictOf(copy);
      if (verdict === "running") findings.hasRunning = true;
      else if (verdict !== "stays") findings[verdict].push(copy);
      else if (copy.kind === "steps" && (await this.#messages.areIn(copy))) findings.takers.push(copy);
    });
    return findings;
  }

  async #verdictOf({ kind, origin, jobKey, texts }: StoredCopy): Promise<Verdict> {
    // The queue itself has written this event, which is then the output's only one.
    const hasNoContent = jobKey === undefined && kind === "output" && isRemovedEvent(texts()?.[0] ?? "");
    return hasNoContent ? "stays" : this.#verdicts.of(origin, jobKey);
  }

  /**
   * Removes the erased records from wherever they are now, except from packs. `pack` is where they were found. Returns the number of takers
   * whose messages must stay, or null if it must be repeated.
   */
  async #remove({ erased, takers, hasRunning }: Findings, pack?: StoredPack): Promise<number | null> {
    const { jobStreams, outputLocks, state, nowMs } = this.queue.context;
    const { progress } = this;
    if (hasRunning) return null;
    const isStored = ({ name }: StoredCopy): boolean => jobStreams.exists(name);
    const { output: outputs = [], steps = [] } = Object.groupBy(erased.filter(isStored), ({ kind }) => kind);
    // A report that was accepted before its job ended may still hold the lock.
    await mapConcurrently(outputs, COMMANDS_PER_BATCH_MAX, ({ name }) => outputLocks.run(name, () => jobStreams.eraser.removeOutput(name)));
    // The cleaner first cancels the children that the steps name. Otherwise it might wait for a sweep, and that for the whole backlog.
    for (const { origin } of steps) state.stepCleanups.add(origin, nowMs());
    if (steps.length > 0) await this.queue.workflows.stepCleaner.keepUp();
    const stepsLeft = steps.filter(isStored);
    const isPacked = (pack?.block ?? null) !== null;
    progress.removedCounts.output += isPacked ? erased.length : outputs.filter((output) => !isStored(output)).length;
    progress.removedCounts.steps += steps.length - stepsLeft.length;

    let unreachedCount = 0;
    for (const taker of takers) if (!(await this.#messages.removeFrom(taker))) unreachedCount += 1;
    // A real stream whose messages stay is met in every round. A pack is met only once.
    if (erased.length > 0 || takers.length > unreachedCount) progress.hasMetErased = true;
    return stepsLeft.length > 0 ? null : unreachedCount;
  }

  async #finish(): Promise<OwnStreamsResult> {
    const { view, state, queueId, jobStreams } = this.queue.context;
    const { erasedPacks, removedCounts, unreachedCounts } = this.progress;
    const hasPausedKeys = this.#hidePausedKeys();
    jobStreams.eraser.forgetRemoved();
    await this.queue.trimState();

    const dropped = [view.streamById(queueId), ...jobStreams.eraser.packStreams].flatMap((stream) =>
      stream === null || stream.startOffset === 0 ? [] : [{ streamId: stream.streamId, endOffset: stream.startOffset }],
    );
    // Nothing remembers the ids of the real streams that have been deleted, or have expired.
    const further: FurtherErasure[] = [{ scopeId: queueId, dropped, ...(state.config.hasNoOwnStreams !== true && { dropsDeleted: true }) }];
    for (const [scopeId, ofStream] of Map.groupBy(erasedPacks, ({ streamId }) => streamId)) {
      for (const ranges of chunksOf(ofStream, RANGES_PER_ERASURE_MAX)) further.push({ scopeId, ranges });
    }
    const jobCount = Math.max(removedCounts.output, removedCounts.steps);
    return { further, jobCount, unreachedCount: unreachedCounts.inPacks + unreachedCounts.elsewhere, hasPausedKeys };
  }

  /** A pause also holds back later jobs, so it stays, and is listed under its key's hash. Returns whether there is such a pause. */
  #hidePausedKeys(): boolean {
    const { keyWindows } = this.queue.context.state.entries;
    let hasPausedKeys = false;
    for (const [hash, { text, untilMs }] of [...keyWindows.pauses]) {
      const hidden = textWithHash("", hash);
      if (text !== hidden && !this.erased.hasKey(Buffer.from(text))) continue;
      keyWindows.setPause(hash, { untilMs, text: hidden });
      hasPausedKeys = true;
    }
    return hasPausedKeys;
  }
}
