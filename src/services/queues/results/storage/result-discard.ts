/**
 * Serves a request to discard results: it removes a queue's old outputs to free space. An output is old if its last event is before the
 * request's `beforeMs`. The caller says which old outputs are still needed, and the response lists the reasons for which any were kept. The
 * reason "unavailable" means that some could not be discarded now, so the user should repeat the request.
 *
 * An output is in one of four places (see `job-streams.ts`), and each has its own method here:
 *
 * - Inline, in the queue's state: `#discardInline`.
 * - Packed, in a hidden stream where one record (a pack) has the outputs of many ended jobs: `#trimPacks`.
 * - Parked, in a similar stream for jobs that are dead or asleep: `#discardParked`.
 * - Spilled, in a real stream of its own: `#deleteOwnStreams`.
 *
 * Invariants:
 * - Nothing is trimmed or deleted before the state that allows it is durable.
 * - An inline output is replaced by a marker (a closed output without events) rather than dropped. A pack that stays, or that is being
 *   appended, may have a copy of the output, and the marker hides that copy.
 * - A stream of packs loses only its start, so a marker is never removed before the copy that it hides.
 * - No output is copied in order to keep it, because the disk may be full. So a pack that is needed also keeps all later packs.
 */

import { parseOutputName } from "../../../../domain/job-output-name.ts";
import { COMMANDS_PER_BATCH_MAX } from "../../../../domain/limits.ts";
import { mapConcurrently } from "../../../../lib/async/map-concurrently.ts";
import { isPicoError, unavailable } from "../../../../lib/errors.ts";
import { requireCurrentView } from "../../../../metadata/log/refresh-view.ts";
import type { StreamEntry } from "../../../../metadata/state/entries.ts";
import { type DiscardedResults, KEEP_REASONS, type KeepReason } from "../../../../wire/discarded-results.ts";
import type { JobOrigin } from "../../../../wire/jobs.ts";
import type { Effects } from "../../../coordination/tracked-change.ts";
import type { ExpiryCheck } from "../../core/job-stream-types.ts";
import { type OutputStream, outputPrefix } from "../../definitions/output-streams.ts";
import { type InlineStream, isMarker, sizeOfTexts, toRow } from "../../state/job-streams/inline-streams.ts";
import { outputNameOf } from "./base/job-stream-names.ts";
import type { StorageContext } from "./base/storage-context.ts";
import type { ParkedTrimmer } from "./moves/parked-trimmer.ts";
import type { Spiller } from "./moves/spiller.ts";
import { packStreamPrefix } from "./packs/pack-format.ts";
import type { PackReader } from "./packs/pack-reader.ts";
import type { ParkedStreams } from "./packs/parked-streams.ts";

const CONCURRENT_LOOKUPS_MAX = 16;
/** A pack gets its time from the owner of its stream, whose clock may be behind that of the queue or of its source. */
const CLOCK_MARGIN_MS = 2000;

export interface NeededOutputs {
  /**
   * Returns why the output must stay. Returns null if its job can never run again, no worker's report is on its way, and nothing needs it.
   */
  reasonToKeep(output: OutputStream): Promise<KeepReason | null>;
  /** The ended jobs whose results a parent has yet to copy. */
  readonly awaited: readonly JobOrigin[];
  /**
   * Packs are not checked output by output. Instead, this has a time for each reason to keep outputs: only the packs from that time on may
   * have an output that is needed for that reason. The reason "parents" is missing here, because its time is derived from `awaited`.
   */
  readonly packedFromMs: ReadonlyMap<KeepReason, number>;
}

export interface DiscardRequest extends Pick<ExpiryCheck, "loadDeadLetterTest"> {
  /** Only outputs whose last event is before this time are discarded. */
  readonly beforeMs: number;
  /** Records whether the request has changed anything, which decides whether a failure is reported as safe to retry. */
  readonly effects: Effects;
  /** Whether a purge is still adding last events to outputs, which makes them too new for this request. */
  readonly isPurgeUnfinished: boolean;
  findNeeded(): Promise<NeededOutputs>;
}

/** The packs of a stream below the offset `end`. */
interface OldPacks {
  readonly stream: StreamEntry;
  readonly end: number;
}

/** An output that has a real stream of its own. */
interface OwnOutput extends OutputStream {
  readonly streamId: number;
}

/** Serves one request. */
export class ResultDiscard {
  #discardedBytes = 0;
  /** Why some old outputs were not discarded, which the response reports. */
  readonly #keepReasons = new Set<KeepReason>();

  constructor(
    private readonly context: StorageContext,
    private readonly packs: PackReader,
    private readonly parked: ParkedStreams,
    private readonly parkedTrimmer: ParkedTrimmer,
    private readonly spiller: Spiller,
    private readonly request: DiscardRequest,
  ) {}

  async run(): Promise<DiscardedResults> {
    if (this.request.isPurgeUnfinished) this.#keepReasons.add("unavailable");
    // Choose the packs before asking what is needed. In the other order, a job could end and be packed in between, and `needed` would not
    // know that its result must stay.
    const oldPacks = await this.#findOldPacks();
    const needed = await this.request.findNeeded();
    // Discard the inline outputs first, or an upkeep could move them into a pack that is too new to be trimmed.
    await this.#discardInline(needed);
    await this.#trimPacks(oldPacks, needed);
    await this.#discardParked(needed);
    // A read that began before the trim may be copying an output from its pack back into the state. Wait for that, and discard the copy.
    await this.spiller.afterAllMoves();
    await this.#discardInline(needed);
    await this.#deleteOwnStreams(needed);
    return { discardedBytes: this.#discardedBytes, kept: KEEP_REASONS.filter((reason) => this.#keepReasons.has(reason)) };
  }

  /** Lists the streams of packs from the view, because that also has the streams of TTLs that the queue no longer uses. */
  async #findOldPacks(): Promise<OldPacks[]> {
    const { metadata, queueId } = this.context;
    const found: OldPacks[] = [];
    for (const stream of metadata.view.listStreams(packStreamPrefix(queueId), null, Number.POSITIVE_INFINITY)) {
      const end = await this.#firstPackFrom(stream, this.request.beforeMs);
      if (end > stream.startOffset) found.push({ stream, end });
    }
    return found;
  }

  /** Returns the offset of the first pack that was appended at or after `sinceMs`. */
  async #firstPackFrom({ name }: StreamEntry, sinceMs: number): Promise<number> {
    const [offset = 0] = (await this.context.cluster.requireTails(name, { sinceMs })).values();
    return offset;
  }

  /** Trims each stream of packs up to its first pack that is too new, or that may have a needed output. */
  async #trimPacks(oldPacks: readonly OldPacks[], needed: NeededOutputs): Promise<void> {
    if (oldPacks.length === 0) return;
    const keptFromMs = new Map(needed.packedFromMs.entries().map(([reason, fromMs]) => [reason, fromMs - CLOCK_MARGIN_MS]));
    keptFromMs.set("parents", await this.#earliestPackTimeOf(needed.awaited));
    for (const { stream, end } of oldPacks) {
      let trimPoint = end;
      for (const [reason, fromMs] of keptFromMs) {
        // The first pack that must stay for this reason. If its time is not before `beforeMs`, the reason keeps none of the old packs.
        const firstKept = fromMs < this.request.beforeMs ? await this.#firstPackFrom(stream, Math.floor(fromMs)) : end;
        if (firstKept < end) this.#keepReasons.add(reason);
        trimPoint = Math.min(trimPoint, firstKept);
      }
      await this.#trim(stream, trimPoint);
    }
  }

  /**
   * Returns a time that is no later than the oldest pack with an output of these jobs, so that keeping the packs from then on keeps all
   * those outputs. Returns infinity if none of the old packs can have one.
   */
  async #earliestPackTimeOf(origins: readonly JobOrigin[]): Promise<number> {
    let earliestMs = Number.POSITIVE_INFINITY;
    for (const origin of origins.toSorted((left, right) => left.timestampMs - right.timestampMs)) {
      // A job is packed after it is sent, and the jobs are sorted by when they were sent. So from here on, none can have a pack that is
      // earlier than the one found, or old enough to be trimmed.
      if (origin.timestampMs - CLOCK_MARGIN_MS >= Math.min(earliestMs, this.request.beforeMs)) break;
      const inline = this.context.state.inlineStreams.find(outputNameOf(this.context, origin));
      if (inline === undefined) earliestMs = Math.min(earliestMs, (await this.packs.find(origin))?.packedAtMs ?? earliestMs);
      // A closed inline output may be in a pack whose append is not confirmed yet. That pack is no older than the inline output.
      else if (inline.isClosed && !isMarker(inline)) earliestMs = Math.min(earliestMs, inline.beganAtMs - CLOCK_MARGIN_MS);
    }
    return earliestMs;
  }

  async #trim({ streamId, name }: StreamEntry, offset: number): Promise<void> {
    const { metadata, cluster } = this.context;
    // A stream that no longer exists counts as trimmed.
    const isTrimmed = (): boolean => (metadata.view.streamById(streamId)?.startOffset ?? offset) >= offset;
    const measure = async (): Promise<number | undefined> => (await cluster.peek([streamId], { withSizes: true })).get(streamId)?.sizeBytes;
    if (isTrimmed()) return;
    const bytesBefore = (await measure()) ?? 0;
    await this.#prepareRemoval();
    await cluster.trim(streamId, offset);
    // This node's copy of the metadata may not show the trim yet. Only if a current copy lacks it too has the trim failed.
    if (!isTrimmed()) await requireCurrentView(metadata);
    if (!isTrimmed()) throw unavailable(`${name} cannot be trimmed now`);
    this.#noteDiscarded(bytesBefore - ((await measure()) ?? bytesBefore));
  }

  async #discardInline(needed: NeededOutputs): Promise<void> {
    const { state, cluster, write } = this.context;
    const { beforeMs, effects } = this.request;
    // An output without events, such as a marker, never counts as old.
    const isOld = ({ timesMs }: InlineStream): boolean => (timesMs.at(-1) ?? beforeMs) < beforeMs;
    // Steps are inline too. `#parseName` drops them.
    const outputs = [...state.inlineStreams.all().filter(isOld)].flatMap(({ name }) => this.#parseName(name) ?? []);
    const unneeded = await this.#withoutNeeded(outputs, needed);
    const spilling: string[] = [];
    for (const { name } of unneeded) {
      const inline = state.inlineStreams.find(name);
      // The output may have moved or got a new event during the await above.
      if (inline === undefined || !isOld(inline)) continue;
      if (inline.wantsStream || this.spiller.isMoving(name) || cluster.exists(name)) {
        spilling.push(name);
        continue;
      }
      effects.noteStateChange();
      this.#noteDiscarded(inline.sizeBytes);
      // Replace the output by a marker.
      state.inlineStreams.change({ ...toRow(inline), texts: [], timesMs: [], streamSeq: null, isClosed: true });
    }
    write();
    try {
      // These outputs are on their way into real streams. A create that has timed out could still take effect, and bring a discarded output
      // back. So finish the spill, and let `#deleteOwnStreams` delete the stream.
      await this.spiller.spillEach(spilling);
    } catch (error) {
      if (!isPicoError(error)) throw error;
      this.#keepReasons.add("unavailable");
    }
  }

  /**
   * Discards the parked outputs of ended jobs. A job's end normally moves its output elsewhere. So there are such outputs only if dead
   * letters were trimmed, or were purged while the disk was full.
   */
  async #discardParked(needed: NeededOutputs): Promise<void> {
    const { beforeMs, effects, loadDeadLetterTest } = this.request;
    let isDeadLetter: ((origin: JobOrigin) => boolean) | null = null;
    for await (const slice of this.parked.slicesOfOutputs()) {
      const outputs: OutputStream[] = [];
      // A job that was sent after `beforeMs` cannot have an old output.
      for (const origin of slice.filter(({ timestampMs }) => timestampMs - CLOCK_MARGIN_MS < beforeMs)) {
        isDeadLetter ??= await loadDeadLetterTest();
        // A dead letter can still be redriven, so it counts as unfinished.
        if (isDeadLetter(origin)) this.#keepReasons.add("unfinished");
        else outputs.push({ name: outputNameOf(this.context, origin), origin });
      }
      for (const { name } of await this.#withoutNeeded(outputs, needed)) {
        await this.parked.with(name, (copy) => {
          if (copy === null || (copy.timesMs.at(-1) ?? beforeMs) >= beforeMs) return;
          effects.noteStateChange();
          this.#noteDiscarded(sizeOfTexts(copy.texts));
          // A closed output may once have been packed, so it is replaced by a marker. An open one has never been, and is simply removed.
          if (copy.isClosed) this.parked.makeInline({ ...copy, texts: [], timesMs: [], streamSeq: null });
          else this.parked.remove(name);
        });
      }
    }
    if (!(await this.parkedTrimmer.freeNow())) this.#keepReasons.add("unavailable");
  }

  async #deleteOwnStreams(needed: NeededOutputs): Promise<void> {
    const { metadata, state, queueId } = this.context;
    const prefix = outputPrefix(state.config.settings.source, queueId);
    const listAfter = (name: string | null): readonly StreamEntry[] => metadata.view.listStreams(prefix, name, COMMANDS_PER_BATCH_MAX);
    for (let page = listAfter(null); page.length > 0; page = listAfter(page.at(-1)?.name ?? null)) {
      const outputs = page.flatMap(({ name, streamId, settings }) => {
        // Outputs have a TTL, so a stream with such a name and no TTL was created by a client.
        const output = settings.ttlSeconds === null ? null : this.#parseName(name);
        return output === null ? [] : [{ ...output, streamId }];
      });
      const unneeded = await this.#withoutNeeded([...(await this.#measureOld(outputs)).keys()], needed);
      // Measure again, because a job may have stored its result and ended since the first measurement.
      await this.#deleteStreams(await this.#measureOld(unneeded));
    }
  }

  /**
   * Returns those of the outputs that are old, each with its size. It only peeks at the streams, because a read would restart their TTLs.
   */
  async #measureOld(outputs: readonly OwnOutput[]): Promise<Map<OwnOutput, number>> {
    const { cluster } = this.context;
    const streamIds = outputs.map(({ streamId }) => streamId).sort((left, right) => left - right);
    const tails = await cluster.peek(streamIds, { withSizes: true });
    const sizes = new Map<OwnOutput, number>();
    for (const output of outputs) {
      const tail = tails.get(output.streamId);
      // If the time of the last event is unknown, use the time at which the job was sent.
      if ((tail?.lastTimestampMs ?? output.origin.timestampMs) >= this.request.beforeMs) continue;
      // Without a tail, the stream has either been deleted meanwhile, or its owner has not responded.
      if (tail !== undefined) sizes.set(output, tail.sizeBytes ?? 0);
      else if (cluster.exists(output.name)) this.#keepReasons.add("unavailable");
    }
    return sizes;
  }

  async #deleteStreams(sizes: ReadonlyMap<OwnOutput, number>): Promise<void> {
    const { state, cluster } = this.context;
    // Skip an output that is also still inline, because its move into the stream has not finished. Deleting the stream would not remove it.
    const spilled = [...sizes].filter(([{ name }]) => (state.inlineStreams.find(name)?.texts.length ?? 0) === 0);
    if (spilled.length < sizes.size) this.#keepReasons.add("unavailable");
    if (spilled.length === 0) return;
    await this.#prepareRemoval();
    // Concurrent deletes share a write to the database.
    await mapConcurrently(spilled, COMMANDS_PER_BATCH_MAX, async ([{ streamId }, sizeBytes]) => {
      await cluster.deleteById(streamId);
      this.#noteDiscarded(sizeBytes);
    });
  }

  /** Returns the outputs that may be discarded, and notes why the others are kept. */
  async #withoutNeeded<Output extends OutputStream>(outputs: readonly Output[], needed: NeededOutputs): Promise<Output[]> {
    const reasons = await mapConcurrently(outputs, CONCURRENT_LOOKUPS_MAX, (output) => needed.reasonToKeep(output));
    for (const reason of reasons) if (reason !== null) this.#keepReasons.add(reason);
    return outputs.filter((_, at) => reasons[at] === null);
  }

  /** Call it before a trim or a delete. It makes the state durable, and notes that the request has had an effect even if it fails later. */
  async #prepareRemoval(): Promise<void> {
    await this.context.store();
    this.request.effects.noteExternalChange();
  }

  /** Counts at least one byte, even if the estimate is 0, because a total of 0 tells the user that nothing was discarded. */
  #noteDiscarded(sizeBytes: number): void {
    this.#discardedBytes += Math.max(1, Math.round(sizeBytes));
  }

  /** Returns null unless the queue gives this name to an output. */
  #parseName(name: string): OutputStream | null {
    const origin = parseOutputName(name)?.origin;
    return origin !== undefined && outputNameOf(this.context, origin) === name ? { name, origin } : null;
  }
}
