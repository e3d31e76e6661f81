/**
 * One receive from many queues. It settles each receipt in its own queue, and leases jobs from the queues that should get the worker's free
 * slots.
 *
 * It works in rounds. Each round finds enough queues that have jobs (`offer-search.ts`), divides the worker's free slots among them, and
 * then leases from all of those in parallel, so that they share a write. If no queue has a job, the receive waits in `EmptyQueues`.
 *
 * The worker lists its queues, and `queueAt` is a position in that list. The slots are divided in one of two ways:
 * - In the list's order, if the request has no `running`: a queue gets only the slots that the earlier ones cannot fill.
 * - Evenly, if the request has `running`, which is the number of the worker's running jobs from each queue.
 *
 * A request with `waitOnly` leases nothing, and ends once a round has found a job. A worker that needs several requests to list its queues
 * waits with those, because each of them would otherwise lease jobs for the same slots.
 *
 * A settlement is the acks, retries and other outcomes that the request brings. A job with `isAlone` may have crashed a worker, and so must
 * run with no other job beside it. A call is late if the request has stopped waiting for its response (`late-calls.ts`).
 *
 * Invariants:
 * - No more jobs are leased than the worker has slots for. A surplus would have to be released, which uses up a queue's rate.
 * - A queue that fails or is slow does not keep the request from settling and leasing in the others, and no call waits for a failover.
 */
import { isPicoError, type PicoError } from "../../../../lib/errors.ts";
import { QUEUE_RECEIVE_BYTES, QUEUE_WAIT_MS_MAX } from "../../../../wire/queue-settings.ts";
import type { OwnerCall } from "../../../cluster/owner-calls.ts";
import { sizeOf } from "../../../topics/segments/merge-runs.ts";
import { countOutcomes, receiptsIn, receiptsWithResultsIn, shortestExtensionMs } from "../../core/endings/split-settlement.ts";
import type {
  CountRequest,
  JobOfQueue,
  LeasedJob,
  ReadyCount,
  Received,
  ReceivedFromMany,
  ReceiveRequest,
  Settled,
  Settlement,
  SharedReceiveRequest,
  SizeLimit,
} from "../../definitions/queue-service.ts";
import { type AbandonedCalls, leasesInDoubt } from "./abandoned-calls.ts";
import type { Interrupts } from "./interrupts.ts";
import { awaitUnlessLate } from "./late-calls.ts";
import { giveBackInMany, type LostInManyDeps } from "./lost-in-many.ts";
import { OfferSearch, type OfferSearchDeps, QUEUES_PER_RESPONSE_MAX } from "./offer-search.ts";
import { divideEvenly, divideInOrder, type Offer, type Shares } from "./slot-shares.ts";

/** Once the request has something to report, it waits this long at most for the queues that are loading, and again for those that lease. */
const SLOW_QUEUE_WAIT_MS = 2000;
/**
 * On a node with little memory, a round that counts the jobs of more queues than this needs a permit. A permit has a weight, which
 * estimates the round's memory. One unit of weight is the memory of one call that counts jobs.
 */
const QUEUES_WITHOUT_PERMIT_MAX = 16;
/** The weight of a call that leases jobs. The queue's own budget covers those jobs until it responds. */
const LEASE_CALL_WEIGHT = 4;
/** Once a queue has responded, each of its jobs weighs one unit, and one more for each this many bytes. */
const JOB_BYTES_PER_WEIGHT = 4096;
/** The largest part of a lease that may be spent waiting for slow queues. The worker cannot use or extend it until it has the response. */
const LEASE_SHARE_MAX = 1 / 4;

export interface SharedReceiveDeps extends OfferSearchDeps, LostInManyDeps {
  readonly abandoned: AbandonedCalls;
  readonly interrupts: Interrupts;
  readonly countReady: OwnerCall<[CountRequest], ReadyCount>;
  readonly receive: OwnerCall<[ReceiveRequest], Received>;
  readonly settle: OwnerCall<[Settlement], Settled>;
}

/** The queues of a request, and the part of its settlement for each. */
export interface ListedQueues {
  /** In the order of the worker's list. */
  readonly queueIds: readonly number[];
  /** By position in that list. */
  readonly settlements: ReadonlyMap<number, Settlement>;
  /** The receipts of queues that have been deleted. */
  readonly stale: readonly string[];
}

/** One queue's response. `failed` has the receipts that could not be settled. */
interface QueueResponse extends Received {
  readonly queueAt: number;
  readonly failed: readonly string[];
}

export class SharedReceive {
  readonly #queueIds: readonly number[];
  /** The settlements that have not been sent yet. They are all sent together, in the first round at the latest. */
  readonly #unsentSettlements: Map<number, Settlement>;
  readonly #messages: JobOfQueue[] = [];
  readonly #stale: string[];
  readonly #finished: string[] = [];
  readonly #failed: string[] = [];
  /** The counts that were late in the latest round. Each resolves with whether its queue may have a job. */
  #lateCounts: readonly Promise<boolean>[] = [];
  /** The latest round has run out of time before it had counted enough queues. */
  #hasSearchTimedOut = false;
  /** A queue has been deleted meanwhile. The request ends, and the worker's next one finds a new queue of that name, or gets the error. */
  #hasDeletedQueue = false;
  /** A request with `waitOnly` has found a job. */
  #hasFoundJob = false;
  /** A queue has said that the worker has reported this request as lost. */
  #isLost = false;
  /** A queue may have leased jobs that this request neither returns nor has released, so that they are left to the background. */
  #mayHaveStrayLeases = false;

  /** `signal` aborts if the client leaves or the node stops. */
  constructor(
    private readonly deps: SharedReceiveDeps,
    { queueIds, settlements, stale }: ListedQueues,
    private readonly request: SharedReceiveRequest,
    private readonly signal: AbortSignal,
  ) {
    this.#queueIds = queueIds;
    this.#unsentSettlements = new Map(settlements);
    this.#stale = [...stale];
  }

  async run(): Promise<ReceivedFromMany> {
    const { empty, interrupts } = this.deps;
    const { receiverId, settle, max } = this.request;
    const { signal } = this;
    // The request may ask to end an earlier receive of its worker. Any of its queues proves the right to that, so the first is used.
    if (settle?.interrupt !== undefined) interrupts.interrupt(settle.interrupt, this.#idOf(0));
    const lostRequests = settle?.lostRequests ?? [];
    if (lostRequests.length > 0) await this.#giveBackAndSettle(lostRequests);
    let isInterrupted = false;
    try {
      if (receiverId === undefined) await this.#runRounds(signal);
      else {
        isInterrupted = await interrupts.during(receiverId, this.#queueIds, async (interrupted) => {
          await this.#runRounds(AbortSignal.any([signal, interrupted]));
          return interrupted.aborted;
        });
      }
    } finally {
      if (this.#hasFoundJob) empty.noteJobReported(this.#queueIds);
      else empty.noteReceiveEnded(this.#queueIds);
    }
    // If the client has left or the node stops, release the jobs that some queues had granted by then. Otherwise, if the request only asked
    // for jobs and has got none, report a queue's failure instead of an empty response.
    if (signal.aborted || (empty.isStopping && this.#mayHaveStrayLeases)) {
      const byQueue = Map.groupBy(this.#messages.splice(0), ({ queueAt }) => queueAt);
      await Promise.all(Array.from(byQueue, ([queueAt, messages]) => this.#release(queueAt, messages)));
      if (this.#mayHaveStrayLeases) throw leasesInDoubt();
    } else if (!this.#hasJobs && settle === undefined && max > 0 && !isInterrupted) this.#throwIfQueueFails();
    // A job that must run alone comes first, because a worker runs it only if it has started no other. The rest follow the list's order.
    const messages = this.#keepQueueOrder().sort(
      (left, right) => Number(right.isAlone) - Number(left.isAlone) || left.queueAt - right.queueAt,
    );
    const unreachable = [...this.#queueIds.keys()].filter((queueAt) => empty.failureOf(this.#idOf(queueAt)) !== null);
    return {
      messages,
      stale: this.#stale,
      ...(this.#finished.length > 0 && { finished: this.#finished }),
      failed: this.#failed,
      ...(unreachable.length > 0 && { unreachable }),
      ...(this.#hasFoundJob && { hasJobs: true }),
    };
  }

  /**
   * Reports the lost requests before any job is leased, so that this request can get their jobs. The report may wait for a slow queue, so
   * the settlements are sent beside it. If it fails, the request does not wait for jobs, because the worker must repeat the report soon.
   */
  async #giveBackAndSettle(lostRequests: readonly string[]): Promise<void> {
    const givingBack = giveBackInMany(this.deps, this.#queueIds, lostRequests, this.#slowQueueWaitMs);
    const [isConfirmed] = await Promise.all([givingBack, this.#settleAndLeaseAll(new Map())]);
    if (!isConfirmed) this.#failed.push(...lostRequests);
  }

  get #hasJobs(): boolean {
    return this.#messages.length > 0 || this.#hasFoundJob;
  }

  /**
   * Returns the jobs for the response. In the list's order, a job that must run alone must not displace the jobs of an earlier queue, so it
   * is released. `#divide` tries not to lease such a job, but cannot always foresee it: it may have become available only because this
   * request's settlement has ended the job for which it was waiting.
   */
  #keepQueueOrder(): JobOfQueue[] {
    if (this.request.running !== undefined) return this.#messages;
    const firstAt = Math.min(...this.#messages.map(({ queueAt }) => queueAt));
    const mustWait = ({ queueAt, isAlone }: JobOfQueue): boolean => isAlone === true && queueAt > firstAt;
    for (const message of this.#messages.filter(mustWait)) this.#release(message.queueAt, [message]).catch(this.deps.onFatal);
    return this.#messages.filter((message) => !mustWait(message));
  }

  /** Runs rounds until there is something to respond with, or the time is up. In between, it waits for a job if all queues are empty. */
  async #runRounds(ended: AbortSignal): Promise<void> {
    const { clock, empty } = this.deps;
    const { max, waitMs } = this.request;
    const untilMs = clock.monotonicMs() + Math.min(waitMs, QUEUE_WAIT_MS_MAX);
    let slots = max;
    for (let roundCount = 1; ; roundCount++) {
      this.#lateCounts = [];
      this.#hasSearchTimedOut = false;
      if (!(await this.#runRound(slots, roundCount === 1, ended))) return;
      const hasResponse = this.#hasJobs || this.#failed.length > 0 || this.#hasDeletedQueue || this.#isLost;
      if (hasResponse || max === 0 || ended.aborted || empty.isStopping) return;
      const leftMs = untilMs - clock.monotonicMs();
      // The time is up, but some counts are late, perhaps only because their queues are being loaded. Wait for them, or a receive with no
      // waiting time would miss those jobs. A request with a settlement responds at once instead.
      const awaitsLateCounts = leftMs < 1 && this.#lateCounts.length > 0 && this.request.settle === undefined;
      const hasLateJob = awaitsLateCounts && (await Promise.all(this.#lateCounts)).includes(true);
      // Further rounds over queues that are this slow to load would outlast the client's timeout.
      if (leftMs < 1 && this.#hasSearchTimedOut && !hasLateJob) return;
      if (this.#queueIds.every((queueId) => empty.has(queueId))) {
        slots = leftMs < 1 ? 0 : await empty.wait(this.#queueIds, max, leftMs, ended);
        if (slots === 0) return;
      } else if (leftMs < 1 && roundCount > this.#queueIds.length) {
        // The time is up, and there have been enough rounds to find every queue empty. Jobs keep arriving, but other workers get them.
        return;
      }
    }
  }

  /**
   * Runs one round. Returns false if it needed a permit and got none, in which case it has only settled, and the request should respond.
   *
   * Without permits, all workers would count all of their queues at the same time after a restart, and each would hold the jobs of some
   * queues in memory while it waits for the others.
   */
  async #runRound(slots: number, isFirstRound: boolean, ended: AbortSignal): Promise<boolean> {
    // The number of queues that the round may ask for a count, or 0 if that does not matter.
    const count = this.deps.permits === undefined || slots === 0 || ended.aborted ? 0 : this.#candidates().length;
    const permits = count > QUEUES_WITHOUT_PERMIT_MAX ? this.deps.permits : undefined;
    // `permit` is undefined if the round needs none, and null if it needs one and has not got it.
    let permit = permits?.tryAcquire(null, count);
    // A request with outcomes never waits for a permit, because their leases are running out. It only settles, and the worker's next
    // request leases.
    // `acquire` rejects only if the request has ended.
    if (permit === null && !this.#isSettling) permit = await Promise.resolve(permits?.acquire(null, count, ended)).catch(() => null);
    if (permit === null) {
      await this.#settleAndLeaseAll(new Map());
      return false;
    }
    try {
      const shares: Shares = ended.aborted ? new Map() : await this.#divide(slots, isFirstRound, ended);
      let weight = Math.min(shares.size, QUEUES_PER_RESPONSE_MAX) * LEASE_CALL_WEIGHT;
      permit?.resize(weight);
      await this.#settleAndLeaseAll(shares, (jobs) => {
        if (permit === undefined) return;
        for (const { record } of jobs) weight += 1 + Math.floor(sizeOf(record) / JOB_BYTES_PER_WEIGHT);
        permit.resize(weight);
      });
      return true;
    } finally {
      permit?.release();
    }
  }

  get #isSettling(): boolean {
    return this.#unsentSettlements.size > 0 || receiptsWithResultsIn(this.request.settle ?? {}).length > 0;
  }

  /** A worker with more queues than one request may list asks them in groups. Each of those requests has an empty `ack`. */
  get #mayHaveFurtherQueues(): boolean {
    return this.request.settle?.ack !== undefined && !this.#isSettling;
  }

  /** Decides how many jobs to lease from each queue. `running` is set if the worker shares its slots evenly, and not in its list's order. */
  async #divide(slots: number, isFirstRound: boolean, ended: AbortSignal): Promise<Shares> {
    const { running, waitOnly = false } = this.request;
    if (slots === 0) return new Map();
    const candidates = this.#candidates();
    const [first] = candidates;
    if (first === undefined) return new Map();
    // With nothing to divide, the receive itself shows whether the queue has a job. If it has none, the next round counts the others.
    const isOnlyCandidate = candidates.length === 1 && !this.#mayHaveFurtherQueues;
    if (!waitOnly && (isOnlyCandidate || (slots === 1 && isFirstRound))) return new Map([[first, slots]]);
    const found = await new OfferSearch(this.deps, {
      candidates,
      slots: waitOnly ? 1 : slots,
      hasEvenShares: running !== undefined,
      isSettling: this.#isSettling,
      mayHaveFurtherQueues: this.#mayHaveFurtherQueues,
      waitMsMax: this.#slowQueueWaitMs,
      ended,
      idOf: (queueAt) => this.#idOf(queueAt),
      mayHaveJob: (queueAt) => this.#mayHaveJob(queueAt),
      count: (queueAt) => this.#count(queueAt, slots),
    }).run();
    this.#lateCounts = found.lateCounts;
    this.#hasSearchTimedOut = found.hasTimedOut;
    if (waitOnly) {
      this.#hasFoundJob = found.offers.length > 0;
      return new Map();
    }
    const offers = found.offers.sort((left, right) => left.queueAt - right.queueAt);
    const shares = running === undefined ? divideInOrder(offers, found.slots) : divideEvenly(offers, found.slots, running);
    const alone = offers.find(({ queueAt, isNextAlone }) => isNextAlone === true && shares.has(queueAt));
    if (alone === undefined) return shares;
    // The next job of one queue must run alone. So lease either only that job, or only the jobs of the earlier queues:
    // - In the list's order, the earlier queues go first.
    // - But not if a worker has released that job in order to become idle for it. A trickle of jobs in the earlier queues would otherwise
    //   hold up its whole queue.
    // - With even shares, the job goes first, because the other queues might never leave the worker idle.
    const mustWait = running === undefined && alone.wasReleased !== true;
    const earlier = mustWait ? [...shares].filter(([queueAt]) => queueAt < alone.queueAt) : [];
    return new Map(earlier.length > 0 ? earlier : [[alone.queueAt, 1]]);
  }

  /** Returns the positions of the queues that may have a job, with the one that should get the next slot first. */
  #candidates(): number[] {
    const { running } = this.request;
    const candidates: number[] = [];
    for (const queueAt of this.#queueIds.keys()) if (this.#mayHaveJob(queueAt)) candidates.push(queueAt);
    return running === undefined ? candidates : candidates.sort((left, right) => (running[left] ?? 0) - (running[right] ?? 0));
  }

  /** A queue that counts as empty may have a job if the request settles in it, because that may free a key or a slot of its limit. */
  #mayHaveJob(queueAt: number): boolean {
    return this.#unsentSettlements.has(queueAt) || !this.deps.empty.has(this.#idOf(queueAt));
  }

  /** Asks one queue how many jobs it has for the worker. A queue that has none or fails is noted as empty. */
  async #count(queueAt: number, max: number): Promise<Offer> {
    const endingCount = countOutcomes(this.#unsentSettlements.get(queueAt) ?? {});
    const request = { max, waitMs: 0, askedAgoMs: 0, endingCount };
    try {
      const done = await this.deps.countReady(this.#idOf(queueAt), [request]);
      if (done === null) this.#hasDeletedQueue = true;
      else if (done.result.count === 0) this.deps.empty.add(this.#idOf(queueAt), null);
      else {
        const { count, ...next } = done.result;
        return { queueAt, readyCount: count, ...next };
      }
    } catch (error) {
      this.#noteFailure(queueAt, error);
    }
    return { queueAt, readyCount: 0 };
  }

  /** Sends each queue its settlement, and leases its share of jobs in the same write. */
  async #settleAndLeaseAll(shares: Shares, onLeased?: (jobs: readonly LeasedJob[]) => void): Promise<void> {
    const settlements = new Map(this.#unsentSettlements);
    this.#unsentSettlements.clear();
    const exchanges = new Map<number, Promise<QueueResponse>>();
    // Each queue applies `retriesMax` by itself, so it holds for the response only if a single queue leases.
    const leasing = [...shares].slice(0, this.request.retriesMax === undefined ? QUEUES_PER_RESPONSE_MAX : 1);
    // The response has at most twice the size of one from a single queue: the first queue may use that size, and the others share as much.
    const sharedLimit = { bytes: Math.floor(QUEUE_RECEIVE_BYTES / Math.max(1, leasing.length - 1)), isStrict: true };
    for (const [at, [queueAt, max]] of leasing.entries()) {
      exchanges.set(queueAt, this.#settleAndLease(queueAt, max, at === 0 ? undefined : sharedLimit, settlements.get(queueAt)));
    }
    for (const [queueAt, settle] of settlements) {
      if (!exchanges.has(queueAt)) exchanges.set(queueAt, this.#settleAndLease(queueAt, 0, undefined, settle));
    }
    // If the request stops waiting for a queue, the jobs that the queue grants afterwards are released. If the store is slow for all
    // queues, that would stop all work. So the wait has a limit only once another queue has granted a lease, or if the request leases
    // nothing.
    const mayStopWaiting = (): boolean => this.#messages.length > 0 || leasing.length === 0;
    const take = (response: QueueResponse): void => {
      this.#take(response);
      onLeased?.(response.messages);
    };
    const late = await awaitUnlessLate(this.deps.clock, exchanges, take, () => (mayStopWaiting() ? this.#slowQueueWaitMs : null));
    for (const [queueAt, exchange] of late) {
      for (const receipt of receiptsWithResultsIn(settlements.get(queueAt) ?? {})) this.#failed.push(receipt);
      this.deps.empty.add(this.#idOf(queueAt), null);
      if (shares.has(queueAt)) this.#mayHaveStrayLeases = true;
      exchange.then(({ messages }) => this.#release(queueAt, messages)).catch(this.deps.onFatal);
    }
  }

  get #slowQueueWaitMs(): number {
    const extendedMs = shortestExtensionMs(this.request.settle ?? {});
    const shortestMs = this.#messages.reduce((least, { leaseMs }) => Math.min(least, leaseMs), extendedMs);
    return Math.min(SLOW_QUEUE_WAIT_MS, shortestMs * LEASE_SHARE_MAX);
  }

  /** Makes the call to one queue. A `max` of 0 only settles. If the queue has been deleted, its receipts are reported as stale. */
  async #settleAndLease(
    queueAt: number,
    max: number,
    sizeLimit: SizeLimit | undefined,
    settle: Settlement | undefined,
  ): Promise<QueueResponse> {
    const queueId = this.#idOf(queueAt);
    try {
      const received = max === 0 ? await this.#settle(queueId, settle ?? {}) : await this.#receive(queueId, max, sizeLimit, settle);
      if (received?.mayHaveLeased === true) this.#mayHaveStrayLeases = true;
      if (received === null) this.#hasDeletedQueue = true;
      else if (received.isLost === true) this.#isLost = true;
      else if (max > 0 && received.messages.length === 0) this.deps.empty.add(queueId, null);
      return { queueAt, messages: [], stale: receiptsIn(settle ?? {}), ...received, failed: [] };
    } catch (error) {
      this.#noteFailure(queueAt, error);
      if (max > 0 && isPicoError(error, "unknown_outcome")) this.#mayHaveStrayLeases = true;
      return { queueAt, messages: [], stale: [], failed: receiptsWithResultsIn(settle ?? {}) };
    }
  }

  #take({ queueAt, messages, stale, finished = [], failed }: QueueResponse): void {
    for (const message of messages) this.#messages.push(Object.assign(message, { queueAt }));
    for (const receipt of stale) this.#stale.push(receipt);
    for (const receipt of finished) this.#finished.push(receipt);
    for (const receipt of failed) this.#failed.push(receipt);
  }

  /** This and `#settle` return null if the queue has been deleted. */
  async #receive(queueId: number, max: number, sizeLimit: SizeLimit | undefined, settle: Settlement | undefined): Promise<Received | null> {
    const { leaseMs, retriesMax, requestId, stepsVersion = 1 } = this.request;
    const limits = { max, waitMs: 0, leaseMs, ...(retriesMax && { retriesMax }), ...(sizeLimit && { sizeLimit }) };
    const request = { ...limits, isolatesSuspects: true, stepsVersion, ...(settle && { settle }) };
    // The call does not wait, so it is not interrupted either. Its response would be lost, with the leases in it.
    return (await this.deps.receive(queueId, [requestId === undefined ? request : { ...request, requestId }]))?.result ?? null;
  }

  async #settle(queueId: number, settlement: Settlement): Promise<Received | null> {
    const done = await this.deps.settle(queueId, [settlement]);
    return done === null ? null : { messages: [], ...done.result };
  }

  /** If a release fails, it is repeated for a request with an id. Otherwise its job is delivered again once its lease expires. */
  async #release(queueAt: number, messages: readonly LeasedJob[]): Promise<void> {
    if (messages.length === 0) return;
    const release = messages.map(({ receipt }) => receipt);
    try {
      await this.#settle(this.#idOf(queueAt), { release });
    } catch (error) {
      this.#noteFailure(queueAt, error);
      this.#mayHaveStrayLeases = true;
      if (this.request.requestId !== undefined) this.deps.abandoned.report(this.#idOf(queueAt), { release });
    }
  }

  #noteFailure(queueAt: number, error: unknown): void {
    if (!isPicoError(error)) throw error;
    this.deps.empty.add(this.#idOf(queueAt), error);
  }

  /**
   * Throws the failure of any of the queues. Call it if the response would be empty, and so would hide that failure.
   *
   * Do not call it for an interrupted receive. The worker would repeat that receive with the same id, which is still remembered as
   * interrupted. The repeat would ask no queue, and so would throw the same old failure again.
   */
  #throwIfQueueFails(): void {
    const failures = this.#queueIds.map((queueId) => this.deps.empty.failureOf(queueId));
    const failure = failures.find((each): each is PicoError => each !== null);
    if (failure !== undefined) throw failure;
  }

  #idOf(queueAt: number): number {
    return this.#queueIds[queueAt] ?? 0;
  }
}
