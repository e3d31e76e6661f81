/**
 * Lets the jobs of one client share requests for their steps, reports or results. A small one costs less than its HTTP request does.
 *
 * A batch is only a shortcut. If it fails, or has no response for a job, that job repeats its request alone, and gets its own error there.
 * The batch may have taken effect by then, so every request must be safe to repeat.
 */

import { JOB_BATCH_ITEM_BYTES_MAX, JOB_BATCH_MAX } from "../../../wire/jobs.ts";
import { onceAfterMicrotasks } from "../../core/async/after-microtasks.ts";
import { TimedOut } from "../../core/async/deadline.ts";
import type { ClientClock, ClientTimer } from "../../core/environment.ts";
import { isStreamError } from "../../core/errors/stream-error.ts";
import { type BatchMember, joinBatch, signalOfBatch } from "./batch-members.ts";

/** Requests that arrive while this many batches are in flight share the next. */
const IN_FLIGHT_MAX = 3;
/** Keeps a batch within the limit of a body, even if each character takes three bytes. */
const BATCH_CHARACTERS_MAX = 1_000_000;
/** After an older server or a proxy has refused a batch, or has not responded to it, requests go alone for this long. */
const REFUSAL_PAUSE_MS = 60_000;

export interface JobRequest<Response> {
  readonly ref: string;
  /** A JSON object with the other members of the batch's item. */
  readonly json: string;
  readonly signal?: AbortSignal;
  /** If given, it is called instead of sending a batch that has only this request. */
  readonly sendAlone?: () => Promise<Response>;
}

/** Returns null for each request that must be repeated alone. */
type SendBatch<Response> = (json: string, signal: AbortSignal) => Promise<(Response | null)[]>;

type Waiting<Response> = BatchMember<JobRequest<Response>, Response>;

export class JobBatches<Response> {
  /** In the order of arrival. A job has one request at a time, so the number of running or awaited jobs bounds this. */
  readonly #waiting = new Set<Waiting<Response>>();
  readonly #sendSoon = onceAfterMicrotasks(() => this.#sendWaiting(IN_FLIGHT_MAX));
  #inFlight = 0;
  #waitTimer: ClientTimer | null = null;
  #pausedUntilMs = Number.NEGATIVE_INFINITY;

  /** A request that has waited for `waitMsMax` is sent however many batches are in flight. */
  constructor(
    private readonly clock: ClientClock,
    private readonly sendBatch: SendBatch<Response>,
    private readonly waitMsMax: number | null = null,
  ) {}

  /**
   * Adds a request to the next batch. Resolves with null if the caller must send it alone. Rejects if its signal aborts, if its `sendAlone`
   * fails, or if the batch times out, which has used up the time of an attempt.
   */
  exchange(request: JobRequest<Response>): Promise<Response | null> {
    if (request.json.length > JOB_BATCH_ITEM_BYTES_MAX || this.clock.monotonicMs() < this.#pausedUntilMs) return Promise.resolve(null);
    this.#sendSoon();
    return joinBatch(this.#waiting, request);
  }

  #sendWaiting(inFlightMax: number): void {
    while (this.#waiting.size > 0 && this.#inFlight < inFlightMax) void this.#send(this.#takeBatch());
    if (this.#waiting.size === 0) {
      this.#waitTimer?.cancel();
      this.#waitTimer = null;
    } else if (this.waitMsMax !== null) {
      this.#waitTimer ??= this.clock.schedule(this.waitMsMax, () => this.#sendWaiting(Number.POSITIVE_INFINITY));
    }
  }

  #takeBatch(): Waiting<Response>[] {
    const batch: Waiting<Response>[] = [];
    let characters = 0;
    for (const waiting of this.#waiting) {
      characters += waiting.json.length;
      if (batch.length === JOB_BATCH_MAX || characters > BATCH_CHARACTERS_MAX) break;
      this.#waiting.delete(waiting);
      batch.push(waiting);
    }
    return batch;
  }

  async #send(batch: readonly Waiting<Response>[]): Promise<void> {
    const sendAlone = batch.length === 1 ? batch[0]?.sendAlone : undefined;
    this.#inFlight += 1;
    try {
      const responses = sendAlone === undefined ? await this.#sendTogether(batch) : [await sendAlone()];
      for (const [at, { resolve }] of batch.entries()) resolve(responses[at] ?? null);
    } catch (error) {
      for (const { reject } of batch) reject(error);
    }
    this.#inFlight -= 1;
    this.#sendSoon();
  }

  async #sendTogether(batch: readonly Waiting<Response>[]): Promise<(Response | null)[]> {
    const requests = batch.map(({ ref, json }) => (json === "{}" ? `{"ref":"${ref}"}` : `{"ref":"${ref}",${json.slice(1)}`));
    try {
      return await this.sendBatch(`{"requests":[${requests.join(",")}]}`, signalOfBatch(batch));
    } catch (error) {
      if (!isStreamError(error)) return [];
      const hasTimedOut = error.cause instanceof TimedOut;
      // A gateway's 404 counts as retryable. A 500 does not, but says nothing about the next batch.
      const isRefused = (!error.isRetryable && error.status !== 500) || error.status === 404;
      if (hasTimedOut || isRefused) this.#pausedUntilMs = this.clock.monotonicMs() + REFUSAL_PAUSE_MS;
      if (hasTimedOut) throw error;
      return [];
    }
  }
}
