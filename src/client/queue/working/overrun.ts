/**
 * A handler that runs on after its timeout. Nothing can end it, so if its job were retried at once, a handler that is merely slow would
 * repeat its effect in every attempt. The job therefore keeps its lease for a while, and the handler's ending may overrule the timeout.
 *
 * A term is as long as the job's lease, within bounds.
 *
 * | the queue                         | the lease is kept until the handler ends, or                                                     |
 * | --------------------------------- | ------------------------------------------------------------------------------------------------ |
 * | has no limit                      | for one term, or until the handler reads its signal, the job is cancelled or the worker stops    |
 * | has `ordered` or `concurrencyMax` | for one term, so that a handler that never returns cannot block its key or the queue for longer  |
 * | has `keyConcurrencyMax`           | for at least one term, and until the job is cancelled or the worker stops                        |
 */
import { endsWithin } from "../../core/async/ends-within.ts";
import type { ClientClock } from "../../core/environment.ts";
import type { Delivery } from "../core/delivery.ts";
import type { TimedOutHandler } from "../core/timed-out-handler.ts";
import type { WorkerLoop } from "./worker-loop.ts";

/** The minimum gives `pico queue work` the time to kill its command. */
const TERM_MS_MIN = 10_000;
const TERM_MS_MAX = 60_000;
const CHECK_MS = 100;

type Outcome = PromiseSettledResult<unknown>;

export class Overrun {
  readonly #termMs: number;
  #lateOutcome: Outcome | null = null;
  readonly #ended: Promise<void>;

  constructor(
    private readonly deps: { readonly clock: ClientClock; readonly worker: WorkerLoop },
    private readonly delivery: Delivery,
    private readonly handler: TimedOutHandler,
  ) {
    this.#termMs = Math.min(Math.max(delivery.job.leaseMs, TERM_MS_MIN), TERM_MS_MAX);
    this.#ended = handler.ended.then((outcome) => {
      if (!handler.hasNoticed()) this.#lateOutcome = outcome;
    });
  }

  /** Resolves when the job should be settled, with the outcome that overrules the timeout, if there is one. */
  async keepLease(): Promise<Outcome | null> {
    const { isOrdered, holdsKey, holdsSlot } = this.delivery.job;
    await (isOrdered || holdsKey || holdsSlot ? this.#waitWhileItBlocksOthers() : this.#waitWhileItMaySucceed());
    return this.#lateOutcome;
  }

  async #waitWhileItMaySucceed(): Promise<void> {
    const { clock, worker } = this.deps;
    const untilMs = clock.monotonicMs() + this.#termMs;
    while (!this.handler.hasNoticed() && !this.delivery.isLeaseRefused && !worker.isStopped && clock.monotonicMs() < untilMs) {
      if (await this.#endsWithin(CHECK_MS)) return;
    }
  }

  async #waitWhileItBlocksOthers(): Promise<void> {
    const { delivery } = this;
    const termMs = this.#termMs;
    for (let terms = 1; !(await this.#endsWithin(termMs)); terms++) {
      if (!delivery.job.holdsKey || this.deps.worker.isStopped) return;
      if (delivery.isLeaseRefused) {
        // The job may have been cancelled. The queue then keeps its key busy until it gets the outcome, but only for a limited time. So
        // give the handler one more term to end; a longer wait would not hold the key's next job back.
        await this.#endsWithin(termMs);
        return;
      }
      if (terms > 1) continue;
      const remedy = "make it obey message.signal; to free the key, cancel the job or restart the worker";
      delivery.warn(`the handler still runs ${termMs} ms after its timeout, and keeps its key until it ends; ${remedy}`);
    }
  }

  #endsWithin(ms: number): Promise<boolean> {
    return endsWithin(this.deps.clock, ms, () => this.#ended);
  }
}
