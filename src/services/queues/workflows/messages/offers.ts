/**
 * Lets a job of an ordered queue wait for the next job of its key, and take that as a message. The job that waits is called the taker. The
 * key's chain of entries is its mailbox, so a message has the order, the durability and the deduplication of any job. A message that nobody
 * takes runs by itself in its turn.
 *
 * The taker's worker stores a wait with the mark `forNext`. While that is open, the responses to its requests about steps offer it the job
 * behind the taker. The worker may check the body first, and then takes that job (`takes.ts`) or declines it.
 *
 * That costs a request and a write more than a signal does. So a worker that checks no body says `takesAny`, and its message is then taken
 * without an offer: when it arrives during the lease in which the wait began, or in the write that grants the next one.
 *
 * Invariants:
 * - A job is taken only while a worker has the taker, or is about to get it. Until then it can be cancelled, and outlasts its taker.
 * - Only the job behind the taker is offered, so a job that cannot be taken is overtaken only if it is older (`state/entries/takers.ts`).
 * - A wait does not time out while a message that came in time can be taken, or may still be unread.
 * - A taker that has been taking messages for a while is asked to make way for the jobs that would be delivered before it.
 */
import type { StoredRecord } from "../../../../engine/records/record.ts";
import { settlesWithin } from "../../../../lib/clock.ts";
import { PicoError } from "../../../../lib/errors.ts";
import { requireFeature } from "../../../../metadata/commands/features.ts";
import { isCompacted } from "../../../../metadata/commands/stream-options.ts";
import { formatRef, isSameOrigin, type JobOrigin, refPrefixOf, STEPS_VERSION, waitsForNext } from "../../../../wire/jobs.ts";
import { streamsOf } from "../../../cluster/units.ts";
import type { QueueContext } from "../../core/context.ts";
import { firstOriginOfEntry, originOfEntry } from "../../core/endings/ending-job.ts";
import type { Intake } from "../../core/intake/intake.ts";
import type { Job, NewStep, Offer, ReceiveRequest } from "../../definitions/queue-service.ts";
import { originOf } from "../../definitions/record-headers.ts";
import type { Jobs } from "../../jobs/jobs.ts";
import type { Entry } from "../../state/entries/entry.ts";
import { headOf, isWithWorker } from "../../state/entries/key-chains.ts";
import type { StepStreams } from "../steps/step-streams.ts";
import type { Messages } from "../steps/steps.ts";
import { type Waits, wake } from "../steps/waits.ts";
import { HAS_RUN, readMessage } from "./takeable.ts";
import { TakerKeys } from "./taker-keys.ts";
import type { Takes } from "./takes.ts";
import { TakingTimes } from "./taking-times.ts";

const DECLINED = "the worker of that job has declined it, as it does if the body does not match its schema";
/** How long a take waits for a request about the message's own steps. Its worker then gets the offer again. */
const LOCK_WAIT_MS = 100;

/** The job behind a taker, if it can be taken. */
interface Candidate {
  readonly entry: Entry;
  readonly origin: JobOrigin;
  readonly record: StoredRecord;
  readonly value: string;
}

/** A taker's wait, with the summary and the end of its steps. */
interface OpenWait {
  readonly wait: string;
  readonly waits: Waits;
  readonly tail: number;
}

interface Refusal {
  readonly taker: Entry;
  readonly reason: string;
  /** Set if a worker has declined the job. The worker of a later lease may have another schema, and gets the offer again. */
  readonly leaseId?: number;
}

interface OffersDeps {
  readonly intake: Intake;
  readonly jobs: Jobs;
  readonly streams: StepStreams;
  readonly takes: Takes;
}

export class Offers implements Messages {
  /** By message, why it is not offered. It is not stored, because its record or its taker's worker tells that again. */
  readonly #refusals = new WeakMap<Entry, Refusal>();
  readonly #keys: TakerKeys;
  readonly #takingTimes: TakingTimes;
  /** The takers whose steps have messages that they have yet to reach. A new message must not overtake those. */
  readonly #withKeptMessages = new WeakSet<Entry>();
  /** By taker, the name of its wait with `takesAny`. It is not stored, because an offer has the same outcome. */
  readonly #takingAny = new WeakMap<Entry, string>();
  /** By message, the id of the lease in which it was first offered. */
  readonly #firstOfferedIn = new WeakMap<Entry, number>();

  constructor(
    private readonly context: QueueContext,
    private readonly deps: OffersDeps,
  ) {
    this.#keys = new TakerKeys(context);
    this.#takingTimes = new TakingTimes(context.clock);
  }

  beginWait(taker: Entry, { name, takesAny }: NewStep): void {
    const problem = "the job cannot wait for the next job of its key";
    if (!this.context.state.config.settings.ordered) throw new PicoError("conflict", `${problem}; use a queue that is ordered`);
    if (taker.keyHash === 0) throw new PicoError("conflict", `${problem}, because it has no key; send it with one`);
    if (this.#isSourceCompacted) {
      const remedy = "use a source without compaction";
      throw new PicoError("conflict", `${problem}, because the source is compacted, and that job would replace this one; ${remedy}`);
    }
    requireFeature(this.context.view, "nextJobs");
    if (takesAny === true) this.#takingAny.set(taker, name);
    else this.#takingAny.delete(taker);
  }

  mayOffer(taker: Entry): boolean {
    return this.#hasDueMessage(taker) && !this.#isPaused(taker);
  }

  async offerTo(taker: Entry): Promise<Offer | null> {
    this.wakeIfPaused(taker);
    const candidate = this.mayOffer(taker) ? await this.#examine(taker) : null;
    const { entries } = this.context.state;
    const othersAreReady = candidate !== null && this.#shouldMakeWay(taker);
    if (othersAreReady) entries.takeRankOf(taker, candidate.entry);
    if (candidate !== null && (this.#isNewOffer(taker, candidate.entry) || othersAreReady)) entries.takers.withOffer.add(taker);
    else entries.takers.withOffer.delete(taker);
    if (candidate === null) return null;
    return { ref: this.#refOf(candidate.origin), value: candidate.value, ...(othersAreReady && { othersAreReady }) };
  }

  /** A taker that would be the next to be delivered keeps its slot, and so saves a replay. */
  #shouldMakeWay(taker: Entry): boolean {
    const message = this.#messageOf(taker);
    return message !== null && this.#takingTimes.isOver(taker) && this.context.state.entries.hasReadyBefore(taker, message);
  }

  /**
   * A first offer may come too late for a worker that is putting its job to sleep. A later delivery has the offer in time. If that sleeps
   * too, its handler does not reach the wait, as after a deployment, and waking the job again would make it spin.
   */
  #isNewOffer({ leaseId }: Entry, message: Entry): boolean {
    if (!this.#firstOfferedIn.has(message)) this.#firstOfferedIn.set(message, leaseId);
    return this.#firstOfferedIn.get(message) === leaseId;
  }

  wakeIfPaused(taker: Entry): void {
    if (this.#hasDueMessage(taker) && this.#isPaused(taker)) wake(this.context.state, taker, this.context.nowMs());
  }

  decline(taker: Entry, ref: string): void {
    const message = this.#messageOf(taker);
    const origin = message === null ? null : originOfEntry(this.context.state, message);
    if (message === null || origin === null || this.#refOf(origin) !== ref) return;
    this.#refusals.set(message, { taker, reason: DECLINED, leaseId: taker.leaseId });
    this.context.state.entries.takers.withOffer.delete(taker);
  }

  async take(taker: Entry, { name: wait, took }: NewStep, from: number, waits: Waits): Promise<boolean> {
    const { leaseId } = taker;
    const isLeased = (): boolean => taker.state === "leased" && taker.leaseId === leaseId;
    const isTaken = await this.#takeIf(taker, { wait, waits, tail: from }, (message) => isLeased() && this.#refOf(message) === took);
    // The worker has all records now, and needs no earlier wake.
    if (isTaken && isLeased()) this.context.state.entries.changeTraits(taker, { isWoken: undefined });
    return isTaken;
  }

  /**
   * Takes the messages of the jobs that a receive has reserved. Returns null if there are none. A take that needs no I/O ends in time to
   * share the write of the lease. Any other goes on in the background, and the worker's first request about the steps waits for it.
   */
  takeForDelivery(reserved: readonly Entry[], { stepsVersion = 1 }: ReceiveRequest): Promise<unknown> | null {
    const { state, clock } = this.context;
    if (state.entries.takers.count === 0 || stepsVersion < STEPS_VERSION) return null;
    const takes = reserved.flatMap((entry) => this.takeWithoutOffer(entry) ?? []);
    // The new handler may never reach the wait. A message that was taken after its last read of the steps would then be lost.
    for (const entry of reserved) this.#takingAny.delete(entry);
    return takes.length === 0 ? null : Promise.race([Promise.allSettled(takes), new Promise<void>((resolve) => clock.soon(resolve))]);
  }

  /** Starts to take the job's message in the background, if its wait allows that. Returns null otherwise. */
  takeWithoutOffer(taker: Entry): Promise<void> | null {
    const { state, inBackground, write } = this.context;
    const { streams } = this.deps;
    const wait = this.#takingAny.get(taker);
    const first = wait === undefined ? null : firstOriginOfEntry(state, taker);
    if (wait === undefined || first === null || !this.mayOffer(taker) || this.#shouldMakeWay(taker)) return null;
    // If this fails, an offer follows.
    this.#takingAny.delete(taker);
    const name = streams.nameOf(first);
    const taking = streams.withLock(name, async () => {
      const { waits, next: tail } = await streams.summaryOf(name);
      await this.#takeIf(taker, { wait, waits, tail }, () => isWithWorker(taker));
    });
    inBackground(taking.then(write).finally(this.context.react));
    return taking;
  }

  /** Call it under the lock of the taker's steps. `isWanted` is asked just before the take. */
  async #takeIf(taker: Entry, { wait, waits, tail }: OpenWait, isWanted: (message: JobOrigin) => boolean): Promise<boolean> {
    // The worker may have read the steps from an earlier coordinator.
    this.noteSteps(taker, waits);
    // An append of the wait's end may have failed, and been stored all the same. The entry then still shows the wait.
    const isWaiting = waits.findOpenNext(wait) !== undefined;
    const candidate = isWaiting && this.mayOffer(taker) ? await this.#examine(taker) : null;
    if (candidate === null) return false;
    // A request that has locked the message's own steps may be about to store a signal there.
    const { state, clock, nowMs } = this.context;
    const { streams } = this.deps;
    const stepsOfMessage = streams.nameOf(candidate.origin);
    if (streams.isBusy(stepsOfMessage)) await settlesWithin(clock, streams.catchUp(stepsOfMessage), LOCK_WAIT_MS);
    if (streams.isBusy(stepsOfMessage)) {
      // Nothing else would wake the taker once that request is over.
      wake(state, taker, nowMs());
      return false;
    }
    // Anything may have changed meanwhile. From here to the start of the take, nothing is awaited.
    if (this.#messageOf(taker) !== candidate.entry || !this.mayOffer(taker) || !isWanted(candidate.origin)) return false;
    this.#takingTimes.noteTake(taker);
    return this.deps.takes.take(taker, candidate, wait, tail);
  }

  noteSteps(taker: Entry, waits: Waits): void {
    if (waits.hasKeptMessages) this.#withKeptMessages.add(taker);
    else this.#withKeptMessages.delete(taker);
  }

  async holdsBackTimeout(taker: Entry, untilMs: number): Promise<boolean> {
    if (!(await this.deps.intake.messages.isNextKnown(taker, untilMs))) return true;
    for (;;) {
      const next = this.#messageOf(taker);
      if (next === null || next.sinceMs > untilMs) return false;
      await this.#examine(taker);
      // A message that is only paused or withheld has no refusal.
      if (this.#messageOf(taker) === next) return this.#reasonAgainst(taker, next) === null;
    }
  }

  /** Adds to a lookup why the job is not taken, although an earlier job of its key waits for the next one. */
  async withObstacle(job: Job): Promise<Job> {
    const { state } = this.context;
    if (job.state !== "ready" || !state.config.settings.ordered || !state.stepCleanups.isTracking) return job;
    const found = await this.deps.jobs.findLatest(originOf(job));
    const entry = found === null ? undefined : state.entries.find(found.streamId, found.offset);
    const taker = entry === undefined ? undefined : headOf(entry);
    if (entry === undefined || taker === undefined || taker === entry || !waitsForNext(taker.traits?.wait)) return job;

    await this.#examine(taker);
    const blockedBy = originOfEntry(state, taker);
    const { takers } = state.entries;
    const message = takers.hasDied(entry) && !takers.hasDied(taker) ? entry : takers.messageOf(taker);
    const obstacle = message === null ? null : this.#describeObstacle(taker, message);
    const first = message === null ? null : originOfEntry(state, message);
    if (blockedBy === null || obstacle === null || first === null) return job;
    const subject = isSameOrigin(first, originOf(job)) ? "this job" : `the job ${this.#refOf(first)}, which comes before this one,`;
    const notTaken = `the job ${this.#refOf(blockedBy)} waits for a message, but ${subject} ${obstacle}`;
    return { ...job, blockedBy: this.#refOf(blockedBy), notTaken };
  }

  #describeObstacle(taker: Entry, message: Entry): string | null {
    const refusal = this.#refusals.get(message);
    // A decline counts here even after the lease in which it was made.
    const reason = this.#reasonAgainst(taker, message) ?? (refusal?.taker === taker ? refusal.reason : null);
    if (reason !== null) return `cannot be taken, because ${reason}. It runs by itself once the waiting job has ended; or cancel it`;
    if (this.#isPaused(taker)) return "is not taken while its key or the queue is paused";
    return message.state === "delayed" ? "is not taken until its delay is over" : null;
  }

  /** Whether the job behind the taker is due, and nothing is known that speaks against taking it. */
  #hasDueMessage(taker: Entry): boolean {
    const next = this.#messageOf(taker);
    return next?.state === "blocked" && waitsForNext(taker.traits?.wait) && this.#reasonAgainst(taker, next) === null;
  }

  /** Returns why the job cannot be taken, as far as that needs no read. */
  #reasonAgainst(taker: Entry, message: Entry): string | null {
    const { state } = this.context;
    const { streams } = this.deps;
    const refusal = this.#refusals.get(message);
    if (refusal?.taker === taker && (refusal.leaseId ?? taker.leaseId) === taker.leaseId) return refusal.reason;
    const origin = originOfEntry(state, message);
    if (origin === null || message.leaseId !== 0 || state.entries.takers.hasDied(message)) return HAS_RUN;
    if (streams.exists(streams.nameOf(origin))) return "it has been sent a signal, which only its own handler can get";
    if (this.#withKeptMessages.has(taker)) return "the waiting job has yet to reach earlier messages, which a rerun or a restore has kept";
    // In these cases the taker is about to be cancelled or lost, and its messages with it.
    if (this.#keys.isBeingErased(taker)) return "the waiting job is being erased";
    if (this.#isSourceCompacted) return "the source is compacted";
    return state.isRemoved(taker) ? "the record of the waiting job has been removed" : null;
  }

  /** Reads the job behind the taker. Returns null if there is none or it cannot be taken, and then remembers any reason in its record. */
  async #examine(taker: Entry): Promise<Candidate | null> {
    const { state, records } = this.context;
    const entry = this.#messageOf(taker);
    const origin = entry === null ? null : originOfEntry(state, entry);
    if (entry === null || origin === null || this.#reasonAgainst(taker, entry) !== null) return null;
    const [key, record] = await Promise.all([this.#keys.keyOf(taker), records.loadOne(entry)]);
    if (key === null || record === null) return this.#refuse(taker, entry, "its record, or that of the waiting job, has been removed");
    const body = readMessage(record, key);
    if ("reason" in body) return this.#refuse(taker, entry, body.reason);
    if (this.#messageOf(taker) !== entry || this.#reasonAgainst(taker, entry) !== null) return null;
    // A read takes a record out of the cache, and the take that follows an offer needs it again.
    records.remember(entry, record);
    return { entry, origin, record, value: body.value };
  }

  #refuse(taker: Entry, message: Entry, reason: string): null {
    this.#refusals.set(message, { taker, reason });
    return null;
  }

  #messageOf(taker: Entry): Entry | null {
    return this.context.state.entries.takers.messageOf(taker);
  }

  #isPaused({ keyHash }: Entry): boolean {
    const { config, entries } = this.context.state;
    return config.settings.paused || entries.keyWindows.pauses.has(keyHash);
  }

  get #isSourceCompacted(): boolean {
    const { view, state } = this.context;
    return streamsOf(view, state.config.settings.source).some(({ settings }) => isCompacted(settings));
  }

  #refOf(origin: JobOrigin): string {
    return formatRef(refPrefixOf(this.context.queue), origin);
  }
}
