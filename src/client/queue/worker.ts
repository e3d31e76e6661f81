/**
 * The loop behind `work`.
 *
 * - It never prefetches: it asks for as many messages as it has free slots, and starts each at once. So a message never waits behind a
 *   slow one while another worker is idle.
 * - An *exchange* reports the outcomes so far and refills their slots, in one request that does not wait. Outcomes that arrive while
 *   all exchanges are in flight share the next.
 * - One *poll* at a time waits for the slots that exchanges could not fill. It carries no outcomes, so it delays none.
 * - Extensions have a request of their own, which receives nothing. So they never wait for a download or for a limit on reads.
 */

import { QUEUE_RECEIVE_MAX } from "../../wire/queue-settings.ts";
import type { ClientClock, ClientTimer } from "../core/environment.ts";
import { isStreamError } from "../core/stream-error.ts";
import type { Transport } from "../http/transport.ts";
import { afterMicrotasks } from "./after-microtasks.ts";
import { errorReport, errorWithoutStack } from "./error-text.ts";
import { Isolation } from "./isolation.ts";
import { runWithOutput } from "./job-output.ts";
import { Leases } from "./leases.ts";
import { PermanentError, QueueMessage, RetryLaterError } from "./message.ts";
import { Outcomes } from "./outcomes.ts";
import type { PriorityRoutes } from "./priority-routes.ts";
import type { QueueRoutes, Received, SettleRequest } from "./routes.ts";
import type { QueueHandler, WorkSettings } from "./work-options.ts";

/** With the poll and the extensions, this stays below a browser's six connections per host. */
const EXCHANGES_MAX = 3;
const POLL_MS = 20_000;
/** With `untilEmpty`, the worker checks after each poll whether anything is left. The polls' wait doubles within these bounds. */
const EMPTY_POLL_MS_MIN = 10;
const EMPTY_POLL_MS_MAX = 1000;
/** How long a stop waits for the server to end the poll, before it closes the connection. */
const INTERRUPT_MS_MAX = 2000;
/** How long a stop retries its last outcomes. The leases then expire, and the messages are delivered again. */
const STOP_RETRY_MS = 10_000;
/** A handler that has timed out keeps its key for one more lease, within these bounds. `pico queue work` kills a command sooner. */
const KEY_HOLD_MS_MIN = 10_000;
const KEY_HOLD_MS_MAX = 60_000;

interface Poll {
  /** The `receiverId` by which an exchange ends it. */
  readonly id: string;
  readonly slots: number;
  readonly abort: AbortController;
  isInterrupted: boolean;
  timer: ClientTimer | null;
}

export class QueueWorker {
  readonly #transport: Transport;
  readonly #clock: ClientClock;
  readonly #routes: QueueRoutes | PriorityRoutes;
  readonly #handler: QueueHandler;
  readonly #settings: WorkSettings;
  readonly #leases: Leases;
  readonly #isolation: Isolation;
  readonly #outcomes = new Outcomes();
  /** The slots that have no handler, and that no request in flight may fill. */
  #freeSlots: number;
  #exchangeCount = 0;
  #isExtending = false;
  #poll: Poll | null = null;
  /** True while an exchange that ends the poll is in flight. The next poll waits for that exchange's slots. */
  #isInterrupting = false;
  #emptyPollMs = EMPTY_POLL_MS_MIN;
  #isPumpDue = false;
  #isInOutage = false;
  #stoppedAtMs: number | null = null;
  #failure: { readonly reason: unknown } | null = null;
  #finish: () => void = () => {};

  constructor(transport: Transport, routes: QueueRoutes | PriorityRoutes, handler: QueueHandler, settings: WorkSettings) {
    const { clock } = transport.seams;
    this.#transport = transport;
    this.#clock = clock;
    this.#routes = routes;
    this.#handler = handler;
    this.#settings = settings;
    this.#freeSlots = settings.concurrency;
    this.#leases = new Leases({
      clock,
      extend: (extension) => {
        this.#outcomes.extend(extension);
        this.#schedulePump();
      },
      onLost: (error, message) => this.#report(error, message),
    });
    this.#isolation = new Isolation(clock, () => this.#schedulePump());
  }

  /** Resolves after a stop, once every handler has ended and its outcome is durable. */
  async run(): Promise<void> {
    const { signal } = this.#settings;
    if (signal?.aborted) return;
    const stop = () => this.#stop();
    signal?.addEventListener("abort", stop, { once: true });
    await new Promise<void>((resolve) => {
      this.#finish = resolve;
      this.#pump();
    });
    signal?.removeEventListener("abort", stop);
    this.#leases.close();
    if (this.#failure !== null) throw this.#failure.reason;
  }

  #stop(): void {
    this.#stoppedAtMs ??= this.#clock.monotonicMs();
    const poll = this.#poll;
    if (poll !== null) poll.timer ??= this.#clock.schedule(INTERRUPT_MS_MAX, () => poll.abort.abort());
    this.#schedulePump();
  }

  #fail(reason: unknown): void {
    this.#failure ??= { reason };
    this.#stop();
  }

  /** Handlers that end together then share a request. */
  #schedulePump(): void {
    if (this.#isPumpDue) return;
    this.#isPumpDue = true;
    void afterMicrotasks().then(() => {
      this.#isPumpDue = false;
      this.#pump();
    });
  }

  #pump(): void {
    const isStopped = this.#stoppedAtMs !== null;
    const mustInterrupt = isStopped && this.#poll?.isInterrupted === false;
    if (mustInterrupt && this.#exchangeCount < EXCHANGES_MAX) void this.#exchange();
    while (!this.#outcomes.isEmpty && this.#exchangeCount < EXCHANGES_MAX) void this.#exchange();
    if (this.#outcomes.hasExtensions && !this.#isExtending) void this.#extend();
    if (this.#poll === null && this.#wantedSlots > 0 && this.#outcomes.isEmpty && !this.#isInterrupting) void this.#runPoll();
    if (isStopped && this.#poll === null && this.#isIdle) this.#finish();
  }

  get #isIdle(): boolean {
    return this.#leases.count === 0 && this.#exchangeCount === 0 && !this.#isExtending && this.#outcomes.isEmpty;
  }

  get #wantedSlots(): number {
    return this.#stoppedAtMs === null && !this.#isolation.isPaused ? Math.min(this.#freeSlots, QUEUE_RECEIVE_MAX) : 0;
  }

  #takeSlots(): number {
    const slots = this.#wantedSlots;
    this.#freeSlots -= slots;
    return slots;
  }

  async #exchange(): Promise<void> {
    const settlement = this.#outcomes.take(false);
    const slots = this.#takeSlots();
    const poll = this.#poll;
    // A poll from when the worker was busy asks for too little, and would give it less than its share of the next burst.
    const interrupts = poll !== null && !poll.isInterrupted && (this.#stoppedAtMs !== null || slots >= poll.slots);
    if (interrupts) {
      poll.isInterrupted = true;
      this.#isInterrupting = true;
    }
    this.#exchangeCount += 1;
    await this.#send(interrupts ? { ...settlement, interrupt: poll.id } : settlement, slots);
    this.#freeSlots += slots;
    this.#exchangeCount -= 1;
    if (interrupts) this.#isInterrupting = false;
    this.#schedulePump();
  }

  /** Also takes the outcomes that wait for an exchange. */
  async #extend(): Promise<void> {
    this.#isExtending = true;
    await this.#send(this.#outcomes.take(true), 0);
    this.#isExtending = false;
    this.#schedulePump();
  }

  /** Reports the outcomes, and starts up to `slots` new messages. */
  async #send(outcomes: SettleRequest, slots: number): Promise<void> {
    const hasOutcomes = Object.keys(outcomes).some((name) => name !== "interrupt");
    let attempts = 0;
    try {
      const received = await this.#repeat(async () => {
        const sentAtMs = this.#clock.monotonicMs();
        const isRepeat = ++attempts > 1;
        // The receiving half may be what failed.
        const result =
          slots > 0 && this.#stoppedAtMs === null && !isRepeat
            ? await this.#routes.receive({ ...outcomes, max: slots, waitMs: 0, leaseMs: this.#settings.leaseMs })
            : { messages: [], stale: await this.#routes.settle(outcomes) };
        this.#leases.confirm(outcomes, new Set(result.stale), sentAtMs, isRepeat);
        return result;
      }, hasOutcomes);
      if (received !== null) this.#start(received);
    } catch (error) {
      this.#fail(error);
    }
    this.#leases.remove(outcomes);
  }

  async #runPoll(): Promise<void> {
    const { untilEmpty, leaseMs } = this.#settings;
    const id = this.#transport.seams.random.fraction().toString(36);
    const poll: Poll = { id, slots: this.#takeSlots(), abort: new AbortController(), isInterrupted: false, timer: null };
    const { signal } = poll.abort;
    this.#poll = poll;
    try {
      const request = { max: poll.slots, waitMs: untilEmpty ? this.#emptyPollMs : POLL_MS, leaseMs, receiverId: id };
      const received = await this.#repeat(async () => (this.#stoppedAtMs === null ? this.#routes.receive(request, signal) : null), false);
      if (received !== null) this.#start(received);
      this.#emptyPollMs = Math.min(2 * this.#emptyPollMs, EMPTY_POLL_MS_MAX);
      if (untilEmpty && this.#isIdle && this.#stoppedAtMs === null) {
        const status = await this.#repeat(() => this.#routes.describe(signal), false);
        if (status !== null && status.ready + status.leased + status.delayed === 0) this.#stoppedAtMs ??= this.#clock.monotonicMs();
      }
    } catch (error) {
      if (!signal.aborted) this.#fail(error);
    }
    poll.timer?.cancel();
    this.#freeSlots += poll.slots;
    this.#poll = null;
    this.#schedulePump();
  }

  /** Retries through an outage. After a stop, returns null instead unless the request `hasOutcomes`. */
  async #repeat<T>(attempt: () => Promise<T>, hasOutcomes: boolean): Promise<T | null> {
    const budget = this.#transport.budget(this.#settings.retry);
    for (let firstFailureMs: number | null = null; ; ) {
      try {
        const result = await attempt();
        this.#isInOutage = false;
        return result;
      } catch (error) {
        const nowMs = this.#clock.monotonicMs();
        firstFailureMs ??= nowMs;
        if (this.#stoppedAtMs !== null && !hasOutcomes) return null;
        if (this.#stoppedAtMs !== null && nowMs > Math.max(this.#stoppedAtMs, firstFailureMs) + STOP_RETRY_MS) throw error;
        await budget.again(error);
        if (!this.#isInOutage && isStreamError(error)) this.#report(error, null);
        this.#isInOutage = true;
      }
    }
  }

  #start({ messages }: Received): void {
    // All leases run from now, even if the first handler blocks the others.
    for (const message of messages) this.#leases.add(message);
    for (const message of messages) {
      if (this.#leases.hasSucceeded(message)) this.#succeed(message);
      else if (this.#stoppedAtMs === null && this.#isolation.enter(message)) void this.#handle(message);
      else {
        this.#leases.finish(message, false);
        this.#outcomes.release(message.receipt);
      }
    }
  }

  /** A handler that times out loses its slot even if it never returns, or else a few hung ones would end all work. */
  async #handle(message: QueueMessage): Promise<void> {
    const { receipt, leaseMs, isOrdered } = message;
    const { timeoutMs } = this.#settings;
    const routes = "routesOf" in this.#routes ? this.#routes.routesOf(message) : this.#routes;
    let running: unknown;
    const run = (): unknown => {
      const onError = (error: Error): void => this.#report(error, message);
      running = Promise.resolve(message.hasOutput ? runWithOutput(routes, message, this.#handler, onError) : this.#handler(message));
      return running;
    };
    this.#freeSlots -= 1;
    try {
      if (timeoutMs === undefined) await run();
      else if (await this.#endsWithin(timeoutMs, run)) await running;
      else {
        const error = errorWithoutStack(`the handler timed out after ${timeoutMs} ms`);
        QueueMessage.abort(message, error);
        throw error;
      }
      this.#succeed(message);
      this.#freeSlot(message);
    } catch (error) {
      this.#report(error, message);
      this.#freeSlot(message);
      if (isOrdered) await this.#endsWithin(Math.min(Math.max(leaseMs, KEY_HOLD_MS_MIN), KEY_HOLD_MS_MAX), () => running);
      this.#leases.finish(message, false);
      if (error instanceof PermanentError) this.#outcomes.reject(receipt, errorReport(error));
      else this.#outcomes.retry(receipt, errorReport(error), error instanceof RetryLaterError ? error.delayMs : undefined);
      this.#schedulePump();
    }
  }

  #succeed(message: QueueMessage): void {
    this.#leases.finish(message, true);
    this.#outcomes.ack(message.receipt);
  }

  #freeSlot(message: QueueMessage): void {
    this.#isolation.leave(message);
    this.#emptyPollMs = EMPTY_POLL_MS_MIN;
    this.#freeSlots += 1;
    this.#schedulePump();
  }

  /** Resolves with whether the result of `start` settles in time. Rejects only if `start` itself throws. */
  #endsWithin(timeoutMs: number, start: () => unknown): Promise<boolean> {
    let timer: ClientTimer | undefined;
    return new Promise<boolean>((resolve) => {
      const end = () => resolve(true);
      timer = this.#clock.schedule(timeoutMs, () => resolve(false));
      Promise.resolve(start()).then(end, end);
    }).finally(() => timer?.cancel());
  }

  #report(error: unknown, message: QueueMessage | null): void {
    try {
      this.#settings.onError(error, message);
    } catch (failure) {
      this.#fail(failure);
    }
  }
}
