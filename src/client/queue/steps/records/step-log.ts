/**
 * Reads and appends the step records of one job on the server. `../core/step-records.ts` explains those records, and holds the worker's copy.
 *
 * One request is in flight at a time. Each says in `from` how many records the worker has. If the server has more, it stores nothing and
 * returns those, and the worker tries again. So a request is safe to repeat, and the worker knows every record before its own.
 *
 * The exceptions are `check`, `listen` and `confirmSeen`, which add no record. They run beside that request, so that they never delay a
 * step.
 */
import type { JobOffer } from "../../../../wire/jobs.ts";
import { afterMicrotasks } from "../../../core/async/after-microtasks.ts";
import type { ClientClock } from "../../../core/environment.ts";
import { type DeliveredSteps, takeDeliveredSteps } from "../../core/delivered-steps.ts";
import type { Delivery } from "../../core/delivery.ts";
import type { StepExchange } from "../../core/routes.ts";
import { KINDS, type KnownStep, type StepRecords } from "../core/step-records.ts";
import type { StepListener } from "./step-listener.ts";
import type { StepRequests } from "./step-requests.ts";

export interface NewStep {
  readonly type: KnownStep["type"];
  readonly name: string;
  /** JSON text. */
  readonly value?: string | undefined;
  readonly ms?: number | undefined;
  /** Marks the start of a `next`. */
  readonly forNext?: true;
  /** In that start, lets the server take a message without an offer, because the worker checks no body. */
  readonly takesAny?: true;
  /** The job that a `signal` takes. The server stores its body as the value. */
  readonly takes?: JobOffer;
  /** The value of `ResultOrder.seen` when the operation was started. */
  readonly seen?: number;
  /** The same, when a step's function ended. */
  readonly used?: number;
  /** The name of the step inside whose function the operation was started. */
  readonly outer?: string | undefined;
}

export interface StepLogDeps {
  readonly clock: ClientClock;
  readonly stepRequests: StepRequests;
  readonly stepListener: StepListener;
}

/** A record to store, or a read. A poll is a read that is not retried. */
type Task = NewStep | "read" | "poll";

interface Pending {
  readonly task: Task;
  readonly isDone: () => boolean;
  readonly resolve: () => void;
  readonly reject: (error: unknown) => void;
}

export class StepLog {
  /** The number of the job's records that the worker has seen. */
  count = 0;
  /** The monotonic time of the last response. */
  respondedAtMs = Number.NEGATIVE_INFINITY;
  /** The server's time less this machine's monotonic one. */
  #clockOffsetMs = 0;
  #isListening = false;
  #offer: JobOffer | null = null;
  /** The reference of the job that the open `next` will not take. Every request repeats it. */
  #declinedRef: string | undefined;
  /** The tasks that have not ended, including the one in flight. */
  readonly #pending = new Set<Pending>();

  /** `onResponse` is called when the worker has all the records that a response has announced. */
  constructor(
    private readonly deps: StepLogDeps,
    private readonly delivery: Delivery,
    private readonly records: StepRecords,
    private readonly unread: { readonly oldest: JobOffer | null },
    private readonly onResponse: () => void,
  ) {}

  /** Waits are measured by the server's clock, because the job may go on at a worker whose clock differs. */
  get serverNowMs(): number {
    return this.deps.clock.monotonicMs() + this.#clockOffsetMs;
  }

  /** The job that the open `next` may take: an unread message, or else the one in the last response. */
  get offer(): JobOffer | null {
    return this.unread.oldest ?? this.#offer;
  }

  /** Tells the server that the open `next` will not take this job, which would otherwise wake it from every sleep. */
  decline({ ref }: JobOffer): Promise<void> {
    this.#offer = null;
    this.#declinedRef = ref;
    // The response to a request in flight would end a plain read before that is sent.
    return this.#enqueue("read", () => false);
  }

  /** Call it when a `next` has ended. */
  forgetOffers(): void {
    this.#offer = null;
    this.#declinedRef = undefined;
  }

  /**
   * Asks whether the server would store a call, by sending its record with no children. This also checks the lease. The server stores
   * nothing, so the request need not wait for the one in flight.
   */
  async check({ type, name, value }: NewStep): Promise<void> {
    const body = `{${this.#position},"step":${withValue({ type, name }, value)}}`;
    this.#noteStatus(await this.deps.stepRequests.send(this.delivery.job.ref, body));
  }

  /** Reads the records that the worker lacks, and checks the lease. Every request does both, so it resolves with the next response. */
  read(): Promise<void> {
    return this.#enqueue("read");
  }

  /** Looks for signals, unless a request is in flight. A failure loses nothing, because a signal also ends the job's next sleep. */
  poll(): void {
    if (this.#pending.size === 0) this.#enqueue("poll").catch(() => {});
  }

  /**
   * Asks the server to send the job's signals and the ends of its children as soon as they are stored, for as long as `leftMs` returns more than 0. A
   * failure does no harm, because the job then goes to sleep and is woken as usual.
   *
   * Each request also tells the server that the worker has the records so far, so that the job need not be woken for them. `leftMs` must
   * therefore return 0 once the job is going to sleep, since its handler can then no longer act on them.
   */
  listen(leftMs: () => number): void {
    if (this.#isListening) return;
    this.#isListening = true;
    const stop = (): void => {
      this.#isListening = false;
    };
    this.#listenWhile(leftMs).then(stop, stop);
  }

  async #listenWhile(leftMs: () => number): Promise<void> {
    let from = this.count;
    const format = (waitMs: number): string => {
      from = this.count;
      return this.#formatListen(from, waitMs);
    };
    while (leftMs() > 0) {
      const response = await this.deps.stepListener.listen({ leftMs, format });
      if (response === null || leftMs() === 0) return;
      if (response === "open") continue;
      // If another request has added records meanwhile, or is about to, this response cannot simply be appended. A poll then fetches the
      // records in their order.
      const hasOtherRequest = this.#pending.size > 0 || this.count !== from;
      if (response.status === "stale" || response.more || hasOtherRequest) await this.#enqueue("poll");
      else this.#acceptListenResponse(response);
      // Further requests would get the same response at once.
      if (this.count === from) return;
    }
  }

  #acceptListenResponse(response: StepExchange): void {
    this.respondedAtMs = this.deps.clock.monotonicMs();
    this.#addRecords("poll", response);
    this.#noteOffer("poll", response);
    this.onResponse();
  }

  /** Tells the server that the job need not be woken for its first `count` records. If this fails, the job only wakes too early once. */
  async confirmSeen(count: number): Promise<void> {
    await this.deps.stepListener.sendNow([this.#formatListen(count, 0)]);
  }

  #formatListen(from: number, waitMs: number): string {
    const { ref, receipt } = this.delivery.job;
    return JSON.stringify({ ref, receipt, from, waitMs, declined: this.#declinedRef });
  }

  /**
   * Stores the record unless one of its kind and name exists, and returns whichever came first. Returns null if the server stores nothing,
   * for example because the job has ended.
   */
  async store(step: NewStep): Promise<KnownStep | null> {
    if (this.#recordOf(step) === undefined) await this.#enqueue(step);
    return this.#recordOf(step) ?? null;
  }

  /** Stores a record of which a name can have several, unless `isDone` shows that it is stored or no longer needed. */
  async storeUnless(isDone: () => boolean, step: NewStep): Promise<void> {
    if (!isDone()) await this.#enqueue(step, isDone);
  }

  #recordOf({ type, name }: NewStep): KnownStep | undefined {
    const kind = KINDS[type];
    return kind === undefined ? undefined : this.records.find(kind, name);
  }

  #enqueue(task: Task, isDone = (): boolean => typeof task === "string" || this.#recordOf(task) !== undefined): Promise<void> {
    if (this.#pending.size === 0) void this.#sendAll();
    return new Promise((resolve, reject) => this.#pending.add({ task, isDone, resolve, reject }));
  }

  async #sendAll(): Promise<void> {
    // Let the other branches of a race start their operations first, so that `#next` can choose among them.
    await afterMicrotasks();
    for (let sent = this.#next(); sent !== undefined; sent = this.#next()) {
      const countBefore = this.count;
      try {
        await this.#exchange(sent.task);
        // If the response neither stored the record nor brought new ones, sending it again would not help.
        const isRefused = this.count === countBefore;
        for (const { resolve } of this.#take((pending) => pending.isDone() || (pending === sent && isRefused))) resolve();
      } catch (error) {
        // All reads have the same task, so they fail together.
        const { task } = sent;
        for (const { reject } of this.#take((pending) => pending.task === task)) reject(error);
      }
    }
  }

  /**
   * Returns the task to send next, which is normally the oldest. But the starts of waits whose signals have already come go first, in the
   * order of those signals, so that the earliest signal wins a race.
   */
  #next(): Pending | undefined {
    let [next] = this.#pending;
    let earliestIndex = Number.POSITIVE_INFINITY;
    for (const pending of this.#pending) {
      const { task } = pending;
      const signal = typeof task !== "string" && KINDS[task.type] === "start" ? this.records.find("end", task.name) : undefined;
      if (signal === undefined || signal.index > earliestIndex) continue;
      earliestIndex = signal.index;
      next = pending;
    }
    return next;
  }

  #take(isWanted: (pending: Pending) => boolean): Pending[] {
    const taken = [...this.#pending].filter(isWanted);
    for (const pending of taken) this.#pending.delete(pending);
    return taken;
  }

  /** Sends the request for a task, and adds the records in its response, with any further pages. */
  async #exchange(task: Task): Promise<void> {
    const { clock } = this.deps;
    // The records that came with the job replace the first request. A delivery's first task is always a read, so this never skips a write.
    const delivered = takeDeliveredSteps(this.delivery, clock.monotonicMs());
    const response = delivered === null ? await this.#send(task) : responseWith(delivered);
    this.respondedAtMs = delivered === null ? clock.monotonicMs() : this.delivery.arrivedAtMs;
    // The response to a poll may come after the delivery's own result has ended the lease.
    if (task === "poll" && this.delivery.hasReached("writing")) return;
    this.#noteStatus(response);
    if (response !== null && response.next > this.count) {
      this.#addRecords(task, response);
      if (response.more) return this.#exchange(task === "poll" ? "poll" : "read");
    }
    if (response !== null) this.#noteOffer(task, response);
    this.onResponse();
  }

  /** An offer that the server repeats while it refuses the take is ignored, because the worker would otherwise ask again without a pause. */
  #noteOffer(task: Task, { offer }: StepExchange): void {
    const refusedRef = typeof task === "string" ? undefined : task.takes?.ref;
    this.#offer = offer?.ref === this.#declinedRef || offer?.ref === refusedRef ? null : offer;
  }

  #noteStatus(response: StepExchange | null): void {
    if (response === null || response.status === "stale") this.delivery.noteStale();
  }

  /** The members `receipt`, `from` and `declined` of a request, as JSON text. */
  get #position(): string {
    return JSON.stringify({ receipt: this.delivery.job.receipt, from: this.count, declined: this.#declinedRef }).slice(1, -1);
  }

  async #send(task: Task): Promise<StepExchange | null> {
    const { stepRequests } = this.deps;
    const { ref } = this.delivery.job;
    const position = this.#position;
    if (task === "poll") return stepRequests.sendOnce(ref, `{${position}}`);
    if (task === "read") return stepRequests.send(ref, `{${position}}`);
    // A step's reports go first. Once its outcome is stored, no later delivery would make those that this one has failed to write.
    const reporting = this.delivery.stepReports?.writeOfStep(task.name);
    if (reporting !== undefined) await reporting;
    return stepRequests.send(ref, `{${position},"step":${formatStep(task)}}`);
  }

  #addRecords(task: Task, { stored, steps, next, nowMs }: StepExchange): void {
    this.#clockOffsetMs = nowMs - this.respondedAtMs;
    this.count = next;
    if (typeof task !== "string" && task.type !== "reopened") this.delivery.noteProgress();
    // The server returns a record that it has stored only if it has added to it, as it does for the backoff of a retry.
    if (typeof task !== "string" && stored && steps.length === 0) this.records.add(toStoredRecord(task, nowMs));
    else for (const record of steps) this.records.add(record);
  }
}

/** Returns the response that a read would have got when the job arrived. */
function responseWith({ steps, nowMs, offer }: DeliveredSteps): StepExchange {
  return { status: "running", stored: false, nowMs, offer, steps, next: steps.length, more: false };
}

/** Returns the record as a later delivery reads it. */
function toStoredRecord(step: NewStep, atMs: number): StepExchange["steps"][number] {
  const record = { ...JSON.parse(formatStep(step)), atMs };
  return step.takes === undefined ? record : { ...record, value: step.takes.value };
}

function formatStep({ value, takes, ...members }: NewStep): string {
  return withValue({ ...members, took: takes?.ref }, value);
}

function withValue(members: object, valueJson: string | undefined): string {
  const json = JSON.stringify(members);
  return valueJson === undefined ? json : `${json.slice(0, -1)},"value":${valueJson}}`;
}
