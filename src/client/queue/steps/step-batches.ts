/**
 * Lets the jobs of one worker share requests for their steps. Most of a small step's cost is that of its request.
 *
 * A batch is only a shortcut. If it fails, or has no response for a job, that job repeats its request alone, and gets its own error there.
 */

import { STEP_BATCH_ITEM_BYTES_MAX, STEP_BATCH_MAX } from "../../../wire/jobs.ts";
import { afterMicrotasks } from "../../core/after-microtasks.ts";
import type { QueueRoutes, StepExchange } from "../core/routes.ts";

/** Requests that arrive while this many batches are in flight share the next. */
const IN_FLIGHT_MAX = 3;
/** Keeps a batch within the limit of a body, even if each character takes three bytes. */
const BATCH_CHARACTERS_MAX = 1_000_000;

interface Waiting {
  readonly ref: string;
  readonly json: string;
  readonly resolve: (response: StepExchange | null) => void;
}

export class StepBatches {
  readonly #waiting: Waiting[] = [];
  #inFlight = 0;
  #isSendDue = false;

  constructor(private readonly routes: Pick<QueueRoutes, "exchangeStepBatch">) {}

  /** Adds a request with the body `json` to the next batch. Resolves with null if the caller must send it alone. It never rejects. */
  exchange(ref: string, json: string): Promise<StepExchange | null> {
    if (json.length > STEP_BATCH_ITEM_BYTES_MAX) return Promise.resolve(null);
    this.#sendSoon();
    return new Promise((resolve) => this.#waiting.push({ ref, json, resolve }));
  }

  #sendSoon(): void {
    if (this.#isSendDue) return;
    this.#isSendDue = true;
    void afterMicrotasks().then(() => {
      this.#isSendDue = false;
      while (this.#waiting.length > 0 && this.#inFlight < IN_FLIGHT_MAX) void this.#send(this.#takeBatch());
    });
  }

  #takeBatch(): Waiting[] {
    let count = 0;
    let characters = 0;
    for (const { json } of this.#waiting) {
      characters += json.length;
      if (count === STEP_BATCH_MAX || characters > BATCH_CHARACTERS_MAX) break;
      count += 1;
    }
    return this.#waiting.splice(0, count);
  }

  async #send(batch: readonly Waiting[]): Promise<void> {
    const requests = batch.map(({ ref, json }) => `{"ref":"${ref}",${json.slice(1)}`);
    this.#inFlight += 1;
    const responses = await this.routes.exchangeStepBatch(`{"requests":[${requests.join(",")}]}`).catch(() => []);
    this.#inFlight -= 1;
    for (const [at, { resolve }] of batch.entries()) resolve(responses[at] ?? null);
    this.#sendSoon();
  }
}
