/**
 * Sends a worker's *snoozes*, which give a job back to the queue for some time without using an attempt.
 *
 * They do not share requests with other outcomes. Until all nodes support snoozes, the server rejects any request that has one, and the
 * acks in that request would fail too.
 *
 * While a snooze fails, the worker keeps the lease and tries again. It releases the message once the delay is over, or if it is stopping. A
 * release does not count as an attempt either.
 */

import { afterMicrotasks } from "../../core/async/after-microtasks.ts";
import { type ClientClock, pause } from "../../core/environment.ts";
import { errorText } from "../core/error-text.ts";
import { JobWarning, type QueueMessage } from "../core/message.ts";
import type { QueueRoutes } from "../core/routes.ts";
import type { Leases } from "./leases.ts";
import type { Outcomes } from "./outcomes.ts";
import type { WorkerLoop } from "./worker-loop.ts";

const BATCH_SNOOZES = 1000;
const RETRY_PAUSE_MS = 1000;

interface Snooze {
  readonly message: QueueMessage;
  readonly dueAtMs: number;
}

export interface SnoozesDeps {
  readonly clock: ClientClock;
  readonly routes: Pick<QueueRoutes, "settle">;
  readonly leases: Leases;
  readonly outcomes: Outcomes;
  readonly worker: WorkerLoop;
}

export class Snoozes {
  #waiting: Snooze[] = [];
  #isRunning = false;
  #isFailing = false;

  constructor(private readonly deps: SnoozesDeps) {}

  get count(): number {
    return this.#waiting.length;
  }

  add(message: QueueMessage, delayMs: number): void {
    this.#waiting.push({ message, dueAtMs: this.deps.clock.monotonicMs() + delayMs });
    if (!this.#isRunning) void this.#run();
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    await afterMicrotasks();
    while (this.#waiting.length > 0) {
      const isSent = await this.#send(this.#waiting.slice(0, BATCH_SNOOZES));
      if (!isSent) this.#releaseDue();
      this.deps.worker.schedulePump();
      if (!isSent && this.#waiting.length > 0) await pause(this.deps.clock, RETRY_PAUSE_MS);
    }
    this.#isRunning = false;
  }

  /** Sends `batch`, which must be the first elements of `#waiting`. If the server accepts them, it removes them and returns true. */
  async #send(batch: readonly Snooze[]): Promise<boolean> {
    const { clock, routes, leases, worker } = this.deps;
    const nowMs = clock.monotonicMs();
    const snooze = batch.map(({ message, dueAtMs }) => ({ receipt: message.receipt, delayMs: Math.max(0, Math.round(dueAtMs - nowMs)) }));
    try {
      await routes.settle({ snooze });
    } catch (cause) {
      const [first] = batch;
      const text = `the server did not take a snooze, so the worker keeps the job and tries again: ${errorText(cause)}`;
      if (!this.#isFailing && first !== undefined) worker.report(new JobWarning(text, { cause }), first.message);
      this.#isFailing = true;
      return false;
    }
    this.#isFailing = false;
    this.#waiting.splice(0, batch.length);
    leases.remove({ snooze });
    return true;
  }

  #releaseDue(): void {
    const { clock, worker, outcomes } = this.deps;
    const untilMs = worker.isStopped ? Number.POSITIVE_INFINITY : clock.monotonicMs();
    for (const { message, dueAtMs } of this.#waiting) if (dueAtMs <= untilMs) outcomes.release(message.receipt);
    this.#waiting = this.#waiting.filter(({ dueAtMs }) => dueAtMs > untilMs);
  }
}
