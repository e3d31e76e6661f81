/**
 * Takes a message exactly once. A take has two effects: the message's body becomes a signal in its taker's steps, and the message ends as
 * `taken`. Steps may have a stream of their own, and no write covers both that and the queue's state. So a take has three parts:
 *
 * 1. The message's entry gets the trait `take`, which is durable no later than the signal. The take is now pending.
 * 2. The signal is appended, with the message's reference in `took`.
 * 3. The message ends.
 *
 * If the steps are inline, all three share one write. After a crash or a failed append, `#decide` goes on from the first part.
 *
 * Invariants:
 * - The message of a pending take is withheld. A cancel, a purge or an erasure has the take decided first (`core/stored-result.ts`).
 * - So does whatever locks the taker's steps, such as a request of its worker, a rerun or the delete of those steps.
 * - A take is given up only if its signal can no longer be stored, or can no longer reach a handler. An append that has failed, or that an
 *   earlier coordinator has sent, may still arrive. So `#decide` repeats it, and only one of the two can succeed.
 */
import type { StoredRecord } from "../../../../engine/records/record.ts";
import { assert } from "../../../../lib/assert.ts";
import { mapConcurrently } from "../../../../lib/async/map-concurrently.ts";
import { decodeUtf8, EMPTY_BYTES } from "../../../../lib/bytes.ts";
import { formatRef, type JobOrigin, refPrefixOf } from "../../../../wire/jobs.ts";
import { firstOriginOfEntry, jobOfEntry, originOfEntry } from "../../core/endings/ending-job.ts";
import { endJobs } from "../../core/endings/endings.ts";
import type { NewStep } from "../../definitions/queue-service.ts";
import { uniqueNameOf } from "../../definitions/record-headers.ts";
import type { JobStreamsContext } from "../../results/storage/job-streams.ts";
import type { Entry, Position } from "../../state/entries/entry.ts";
import type { LostTake, Take } from "../../state/format/record.ts";
import type { StepOwners } from "../steps/step-owners.ts";
import type { StepStreams } from "../steps/step-streams.ts";
import { noteWaits, wake } from "../steps/waits.ts";

const CONCURRENT_TAKERS_MAX = 16;

interface Message {
  readonly entry: Entry;
  readonly origin: JobOrigin;
  readonly record: StoredRecord;
  readonly value: string;
}

interface TakesDeps {
  readonly owners: StepOwners;
  readonly streams: StepStreams;
}

export class Takes {
  /** By the name of the taker's steps, the message of its pending take. It has at most one, because a take needs the lock of its steps. */
  readonly #pending = new Map<string, Entry>();
  /** By the same names, the takes of `QueueConfig.lostTakes`, oldest first. */
  readonly #lost: Map<string, LostTake[]>;

  constructor(
    private readonly context: JobStreamsContext,
    private readonly deps: TakesDeps,
  ) {
    const { entries, config } = context.state;
    const { streams } = deps;
    entries.withholdIf((entry) => entry.traits?.take !== undefined);
    for (const entry of config.settings.ordered ? entries.all() : []) {
      if (entry.traits?.take === undefined) continue;
      this.#pending.set(streams.nameOf(entry.traits.take.takerFirst), entry);
      entries.reconsider(entry);
    }
    this.#lost = Map.groupBy(config.lostTakes ?? [], ({ takerFirst }) => streams.nameOf(takerFirst));
    streams.beginLocksWith((name) => (this.#pending.has(name) || this.#lost.has(name) ? this.#decideUnderLock(name) : null));
  }

  get hasPending(): boolean {
    return this.#pending.size > 0 || this.#lost.size > 0;
  }

  /** Decides the takes that a crash or a failed append has left pending. */
  async decideAll(): Promise<void> {
    const names = new Set([...this.#pending.keys(), ...this.#lost.keys()]);
    await mapConcurrently([...names], CONCURRENT_TAKERS_MAX, (name) => this.deps.streams.withLock(name, async () => {}));
    await this.context.store();
  }

  /** Resolves once the message has no pending take. It has then ended, or is an ordinary job again. */
  async decideFor({ traits }: Entry): Promise<void> {
    const { streams } = this.deps;
    if (traits?.take !== undefined) await streams.withLock(streams.nameOf(traits.take.takerFirst), async () => {});
  }

  /**
   * Counts the messages of a dead job, including those of undecided takes, which go to it too. It does not lock the job's steps, because
   * the holder of that lock may be waiting for the dead letter.
   */
  async countOf(taker: Entry): Promise<number> {
    const { state } = this.context;
    const { streams } = this.deps;
    const first = state.totals.taken !== undefined || this.hasPending ? firstOriginOfEntry(state, taker) : null;
    if (first === null) return 0;
    const name = streams.nameOf(first);
    const pending = this.#pending.get(name);
    const undecided = (this.#lost.get(name) ?? []).map(({ origin }) => origin);
    const pendingOrigin = pending === undefined ? null : originOfEntry(state, pending);
    if (pendingOrigin !== null) undecided.push(pendingOrigin);
    if (!streams.exists(name)) return undecided.length;
    const { waits } = await streams.summaryOf(name);
    return waits.takenCount + undecided.filter((origin) => !waits.hasTaken(this.#refOf(origin))).length;
  }

  /** Returns false, and takes nothing, unless the taker's steps end at `tail`. Call it under their lock. */
  async take(taker: Entry, { entry, origin, record, value }: Message, wait: string, tail: number): Promise<boolean> {
    const { state, jobStreams, nowMs } = this.context;
    const { streams } = this.deps;
    const takerOrigin = originOfEntry(state, taker);
    const takerFirst = firstOriginOfEntry(state, taker);
    assert(takerOrigin !== null && takerFirst !== null, "the origin of a job that stores steps is known");
    const name = streams.nameOf(takerFirst);
    const take: Take = { taker: takerOrigin, takerFirst, wait, ...(taker.traits?.hasOutput === true && { hasOutput: true }) };
    this.#setTake(name, entry, take);

    // This makes the pending take durable first, unless the signal can share its write.
    const preparing = jobStreams.prepare(name, [wait, value]);
    if (preparing !== null) await preparing;
    if (!(await streams.append(name, [this.#signalOf(wait, origin, value)], tail))) {
      this.#setTake(name, entry, undefined);
      return false;
    }
    // The wait is over, so the job behind this message must not wake the taker.
    if (taker.state !== "settled") state.entries.changeTraits(taker, { wait: undefined });
    // As after any signal, its worker may be about to put it to sleep.
    wake(state, taker, nowMs());
    // Like a first delivery, a take ends the time in which the job's unique name drops others.
    const uniqueName = uniqueNameOf(record);
    if (uniqueName !== null) state.uniques.noteLease(uniqueName, entry.streamId, entry.offset, nowMs());
    this.#endPending(name, entry, take);
    return true;
  }

  async #decideUnderLock(name: string): Promise<void> {
    const lost = this.#lost.get(name);
    if (lost !== undefined) await this.#restoreSignals(name, lost);
    const entry = this.#pending.get(name);
    if (entry !== undefined) await this.#decide(name, entry);
  }

  async #decide(name: string, entry: Entry): Promise<void> {
    const take = entry.traits?.take;
    const origin = originOfEntry(this.context.state, entry);
    assert(take !== undefined && origin !== null, "the message of a pending take has that trait and an origin");
    const isStored = await this.#ensureSignal(name, take, entry, origin);
    await this.#wakeTaker(name, take);
    if (isStored) this.#endPending(name, entry, take);
    else this.#setTake(name, entry, undefined);
  }

  /** Stores the signals that a restore has lost, although their messages have ended (`restore/take-repair.ts`). */
  async #restoreSignals(name: string, lost: readonly LostTake[]): Promise<void> {
    const { state } = this.context;
    const { waits } = await this.deps.streams.summaryOf(name);
    const missing = lost.filter(({ origin }) => !waits.hasTaken(this.#refOf(origin)));
    for (const take of missing) await this.#ensureSignal(name, take, take.position, take.origin);
    // A repeat after a failure may find nothing missing, and must still wake the taker.
    const last = lost.at(-1);
    if (last !== undefined) await this.#wakeTaker(name, last);
    this.#lost.delete(name);
    // The list may be long, so it is written only once more.
    const { lostTakes: _, ...config } = state.config;
    if (this.#lost.size === 0) state.configure(config);
  }

  /** Stores the take's signal unless the steps have it already. Returns false if the take must be given up. */
  async #ensureSignal(name: string, { takerFirst, wait }: Take, position: Position, origin: JobOrigin): Promise<boolean> {
    const { records, jobStreams } = this.context;
    const { streams, owners } = this.deps;
    for (;;) {
      const { waits, next: tail } = await streams.summaryOf(name);
      if (waits.hasTaken(this.#refOf(origin))) return true;
      if (waits.offsetOfEnd(wait) !== undefined || (await owners.findIfKnown(takerFirst)) === null) return false;
      const record = await records.loadOne(position);
      const value = record?.timestampMs === origin.timestampMs ? decodeUtf8(record.body ?? EMPTY_BYTES) : null;
      if (value === null) return false;
      await jobStreams.prepare(name, [wait, value]);
      if (await streams.append(name, [this.#signalOf(wait, origin, value)], tail)) return true;
    }
  }

  /** The taker's worker has not been told of the signal, and may have put the job to sleep. */
  async #wakeTaker(name: string, { takerFirst }: Take): Promise<void> {
    const { state, nowMs } = this.context;
    const { streams, owners } = this.deps;
    const owner = await owners.findIfKnown(takerFirst);
    const { waits } = await streams.summaryOf(name);
    const taker = owner === null ? undefined : owners.entryOf(owner);
    if (taker === undefined) return;
    noteWaits(state, taker, waits);
    wake(state, taker, nowMs());
  }

  #endPending(name: string, entry: Entry, { taker, hasOutput }: Take): void {
    const { state, nowMs } = this.context;
    const origin = originOfEntry(state, entry);
    this.#pending.delete(name);
    // A trim may have ended the message meanwhile.
    if (entry.state === "settled" || origin === null) return;
    if (entry.traits?.hasOutput === true && hasOutput === true) state.originals.share(origin, taker, { isTaken: true });
    endJobs(state, [{ ...jobOfEntry(state, entry), duplicateOf: taker }], "taken", nowMs());
  }

  /** Makes a take pending, or with undefined gives it up. */
  #setTake(name: string, entry: Entry, take: Take | undefined): void {
    const { entries } = this.context.state;
    if (take === undefined) this.#pending.delete(name);
    else this.#pending.set(name, entry);
    if (entry.state === "settled") return;
    entries.changeTraits(entry, { take });
    entries.reconsider(entry);
  }

  #signalOf(wait: string, message: JobOrigin, value: string): NewStep {
    return { type: "signal", name: wait, value, ms: null, took: this.#refOf(message) };
  }

  #refOf(origin: JobOrigin): string {
    return formatRef(refPrefixOf(this.context.queue), origin);
  }
}
