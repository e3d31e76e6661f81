/**
 * Spills a job's output or steps, which means moving them into a real stream of their own (see `../job-streams.ts`). A "name" here is the
 * name of that stream, whether or not it exists yet.
 *
 * A spill always starts from inline records, which are those in the queue's state. Other records first become inline again. Those are in
 * packs, which are records of hidden streams that many jobs share, and there are two kinds. "Packed" means only the outputs of ended jobs.
 * "Parked" means the outputs and steps of dead or sleeping jobs, whose packs are in other streams. Then come three durable steps:
 *
 * 1. Set the flag `wantsStream` on the inline records.
 * 2. Create the stream, with a copy of the records.
 * 3. Remove the inline records. An output that is closed, which means that its job has ended and no event can follow, leaves a marker.
 *    That is an inline output without events. It hides any packed copy, which cannot be deleted from its pack.
 *
 * Invariants:
 * - Only one move (a spill or a `renew`) runs at a time for each name, and nothing is appended to that name meanwhile.
 * - Inline and parked records are authoritative until their removal is durable. If their real stream already exists, it has a prefix of
 *   them or all of them, and nothing else.
 * - An output with `wantsStream` is never packed. A create that has timed out may take effect much later, and its stream would hide the
 *   packed copy.
 */

import { parseOutputName } from "../../../../../domain/job-output-name.ts";
import { mapConcurrently } from "../../../../../lib/async/map-concurrently.ts";
import { TurnsByName } from "../../../../../lib/async/turns-by-name.ts";
import { isPicoError, type PicoError, unavailable } from "../../../../../lib/errors.ts";
import { originOfEntry } from "../../../core/endings/ending-job.ts";
import { outputTtlSecondsOf } from "../../../definitions/output-streams.ts";
import type { CommandPosition, InlineRecordsRow } from "../../../state/format/record.ts";
import { type InlineStream, isMarker, toRow } from "../../../state/job-streams/inline-streams.ts";
import { isOutput } from "../base/job-stream-names.ts";
import type { OwnStreams } from "../base/own-streams.ts";
import type { StorageContext } from "../base/storage-context.ts";
import type { PackReader } from "../packs/pack-reader.ts";
import type { ParkedStreams } from "../packs/parked-streams.ts";

/** Concurrent creates share one write to the database. */
const CONCURRENT_SPILLS_MAX = 256;

/**
 * Returns the row of the queue's state with which an output or steps begin, still without records. An output keeps the TTL that the queue
 * has at this moment, and steps have none.
 */
export function firstRowOf({ state, nowMs }: StorageContext, name: string): InlineRecordsRow {
  const ttlSeconds = isOutput(name) ? outputTtlSecondsOf(state.config.settings) : null;
  const beganAtMs = Math.floor(nowMs());
  return {
    kind: "records",
    name,
    from: 0,
    texts: [],
    timesMs: [],
    beganAtMs,
    ttlSeconds,
    streamSeq: null,
    isClosed: false,
    wantsStream: false,
  };
}

export class Spiller {
  /** A lock for each name, which is held during a move. */
  readonly #locks = new TurnsByName();
  /** Resolves once the state says that the queue has had a real stream. */
  #firstOwnStream = Promise.resolve();

  constructor(
    private readonly context: StorageContext,
    private readonly own: OwnStreams,
    private readonly packs: PackReader,
    private readonly parked: ParkedStreams,
  ) {}

  isMoving(name: string): boolean {
    return this.#locks.isBusy(name);
  }

  /** Whether the records may move into a pack, of either kind. They may not while they are on their way into a stream of their own. */
  mayPackOrPark(inline: InlineStream): boolean {
    if (inline.wantsStream || this.isMoving(inline.name)) return false;
    // Records whose real stream already exists are in the middle of a spill. A marker is different: a finished spill leaves it, and it must
    // be packed in order to hide the older copy.
    return isMarker(inline) || !this.own.exists(inline.name);
  }

  /** Resolves once the name's current moves have ended, and never rejects. Another move may have begun by the time the caller continues. */
  afterMoves(name: string): Promise<void> {
    return this.#locks.catchUp(name);
  }

  async afterAllMoves(): Promise<void> {
    await Promise.all(this.#locks.busyNames.map((name) => this.afterMoves(name)));
  }

  /** Resolves once the job has a stream of its own, with all its records. */
  async spill(name: string): Promise<void> {
    if (this.isMoving(name) || !this.#isSpilled(name)) await this.#locks.run(name, () => this.#spill(name, "create"));
  }

  /** Like `spill`, but creates no stream for a job that has no records. */
  async spillIfAny(name: string): Promise<void> {
    if (this.isMoving(name) || !this.#isSpilled(name)) await this.#locks.run(name, () => this.#spill(name, "skip"));
  }

  /** Calls `spillIfAny` for each name. It goes on after an error that concerns only one stream, and throws the first error at the end. */
  async spillEach(names: readonly string[]): Promise<void> {
    const failures: PicoError[] = [];
    await mapConcurrently(names, CONCURRENT_SPILLS_MAX, async (name) => {
      try {
        // These two errors are not specific to one stream, so skip the remaining names. Each attempt would only block the appends of its
        // job.
        if (failures[0]?.code === "unavailable" || failures[0]?.code === "unknown_outcome") return;
        await this.spillIfAny(name);
      } catch (error) {
        if (!isPicoError(error)) throw error;
        failures.push(error);
      }
    });
    if (failures[0] !== undefined) throw failures[0];
  }

  /** Makes a packed output inline again, so that its next pack restarts its TTL. */
  renew(name: string): Promise<void> {
    return this.#locks.run(name, () => this.#bringBackInline(name));
  }

  /** Await it before a real stream is created or appended to. From then on, an erasure must also search the records of deleted streams. */
  noteOwnStream(): Promise<void> {
    const { state, store } = this.context;
    if (state.config.hasNoOwnStreams === true) {
      const { hasNoOwnStreams: _, ...config } = state.config;
      state.configure(config);
      this.#firstOwnStream = store();
    }
    return this.#firstOwnStream;
  }

  /** Whether the real stream exists, and no other place has the records. A marker, which is an output without events, does not count. */
  #isSpilled(name: string): boolean {
    const inline = this.context.state.inlineStreams.find(name);
    return (inline === undefined || isMarker(inline)) && this.own.exists(name) && !this.parked.has(name);
  }

  /** `ifEmpty` says whether a job without records gets a stream. It always does if an earlier attempt has begun to create one. */
  async #spill(name: string, ifEmpty: "create" | "skip"): Promise<void> {
    if (this.#isSpilled(name)) return;
    await this.#bringBackInline(name);
    const inline = this.context.state.inlineStreams.find(name);
    if (inline !== undefined && inline.texts.length > 0) await this.#spillRecords(inline);
    else if (ifEmpty === "create" || inline?.wantsStream === true) await this.#createEmpty(name, inline);
  }

  /**
   * Makes parked or packed records inline again. It looks them up here, under the name's lock, because the result of an earlier lookup
   * could bring back an output that has since been spilled and deleted.
   */
  async #bringBackInline(name: string): Promise<void> {
    const { state } = this.context;
    if (this.parked.has(name)) return this.parked.unpark(name);
    // The records are not parked, so they can only be the packed output of an ended job. (The steps of an ended job are deleted instead.)
    // An inline output or a real stream is newer than any packed copy, so there is nothing to bring back if either exists.
    const origin = isOutput(name) ? parseOutputName(name)?.origin : undefined;
    if (origin === undefined || state.inlineStreams.find(name) !== undefined || this.own.exists(name)) return;
    // Look for the job among those that the queue has in memory. No stream has the id -1, so an unknown segment finds nothing. The
    // timestamp tells the job from another at the same offset, in a source that was deleted and created again.
    const entry = state.entries.find(state.sourceIdOf(origin.segmentId) ?? -1, origin.offset);
    const isUnfinished = entry !== undefined && entry.state !== "dead" && originOfEntry(state, entry)?.timestampMs === origin.timestampMs;
    // Only the outputs of ended jobs are packed, so the lookup is skipped for a job that can still run.
    const copy = isUnfinished ? null : await this.packs.find(origin);
    if (copy === null) return;
    const { texts, timesMs, ttlSeconds, jobKey } = copy;
    state.inlineStreams.change({ ...firstRowOf(this.context, name), texts, timesMs, ttlSeconds, jobKey, isClosed: true });
  }

  async #spillRecords(inline: InlineStream): Promise<void> {
    const { state, store } = this.context;
    const { name, texts } = inline;
    // Step 1: set the flag. The state changes by rows, each of which has a name's records from the offset `from` on. A row that starts
    // after the last record and has no texts therefore leaves the records as they are.
    if (!inline.wantsStream)
      state.inlineStreams.change({ ...toRow(inline), from: texts.length, texts: [], timesMs: [], wantsStream: true });
    await Promise.all([this.noteOwnStream(), store()]);
    await this.own.createFrom(inline);
    state.ownStreamKeys.set(name, inline.jobKey);
    state.inlineStreams.change({ kind: "spilled", name, createdBy: this.#currentCommandPosition() });
    await store();
  }

  /**
   * Creates a stream without records. It does not wait for `wantsStream` or its removal to be durable, because there are no records
   * that a crash could leave in two places.
   */
  async #createEmpty(name: string, inline: InlineStream | undefined): Promise<void> {
    const { state, write } = this.context;
    const first = firstRowOf(this.context, name);
    // Set the flag even on an output without records, so that it is not packed while the create may still take effect.
    if (inline === undefined && isOutput(name)) {
      state.inlineStreams.change({ ...first, wantsStream: true });
      write();
    }
    await this.noteOwnStream();
    await this.own.createEmpty(name, inline?.ttlSeconds ?? first.ttlSeconds);
    if (state.inlineStreams.find(name)?.wantsStream === true) state.inlineStreams.change({ kind: "dropped", name });
  }

  /**
   * Returns the latest batch of this node's metadata commands that has been applied. Called after a create, that is the batch that created
   * the stream, or a later one. After a restore, it tells whether the restored metadata should have that stream
   * (`restore/job-stream-repair.ts`).
   */
  #currentCommandPosition(): CommandPosition {
    const { view, registration } = this.context.metadata;
    if (registration === null) throw unavailable("this node is not registered");
    return { ...registration, batch: view.registration(registration)?.lastBatch ?? 0 };
  }
}
