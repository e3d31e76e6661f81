/** Sends the requests for the steps of one queue's jobs, and decides which failures to retry. */

import type { ClientClock } from "../../../core/environment.ts";
import { isStreamError } from "../../../core/errors/stream-error.ts";
import { JobBatches } from "../../core/job-batches.ts";
import { isRejection, type OutageRetrier } from "../../core/outage-retrier.ts";
import type { QueueRoutes, StepExchange } from "../../core/routes.ts";

/** A request gives up after this many responses with 500. The job's records may be damaged, and it must not hold its slot forever. */
const INTERNAL_ERRORS_MAX = 5;

export class StepRequests {
  readonly #batches: JobBatches<StepExchange>;

  constructor(
    clock: ClientClock,
    private readonly routes: QueueRoutes,
    private readonly retrier: OutageRetrier,
  ) {
    this.#batches = new JobBatches(clock, (json) => routes.exchangeStepBatch(json));
  }

  /** Sends one job's request, in a batch if possible, and retries it through outages. Returns null if the queue has been deleted. */
  async send(ref: string, body: string): Promise<StepExchange | null> {
    return (await this.#sendInBatch(ref, body)) ?? this.#repeatAlone(ref, body);
  }

  /** Like `send`, without the retries. */
  async sendOnce(ref: string, body: string): Promise<StepExchange | null> {
    return (await this.#sendInBatch(ref, body)) ?? this.#sendAlone(ref, body);
  }

  /** Returns null if the request must be sent alone, as it must after a timeout. */
  #sendInBatch(ref: string, json: string): Promise<StepExchange | null> {
    return this.#batches.exchange({ ref, json }).catch(() => null);
  }

  #repeatAlone(ref: string, body: string): Promise<StepExchange | null> {
    const sendAlone = (): Promise<StepExchange | null> => this.#sendAlone(ref, body);
    let attemptCount = 0;
    let internalErrorCount = 0;
    return this.retrier.repeatInTurn(this.routes.queue, async () => {
      try {
        return await (++attemptCount === 1 ? this.#batches.sendOutsideBatch(sendAlone) : sendAlone());
      } catch (error) {
        if (!isStreamError(error) || isRejection(error)) throw error;
        if (error.code === "internal" && ++internalErrorCount >= INTERNAL_ERRORS_MAX) throw error;
        throw error.with({}, { isRetryable: true });
      }
    });
  }

  #sendAlone(ref: string, body: string): Promise<StepExchange | null> {
    const send = (): Promise<StepExchange> => this.routes.exchangeSteps(ref, body);
    return send().catch((error: unknown) => (isStreamError(error, "not_found") ? this.#sendAgain(send) : Promise.reject(error)));
  }

  /**
   * Finds out what a 404 meant. Returns null if the queue is missing. If it exists, it may just have been created again, so the request is
   * repeated.
   */
  async #sendAgain(send: () => Promise<StepExchange>): Promise<StepExchange | null> {
    try {
      await this.routes.describe(undefined);
    } catch (error) {
      if (isStreamError(error, "not_found")) return null;
      throw error;
    }
    return send();
  }
}
