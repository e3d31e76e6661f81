/**
 * Lets a job get its signals and the ends of its children without going to sleep. A job waits for `sleepAfterMs` before it sleeps, and during that delay it
 * listens for them with a long poll. The listening jobs of one queue share a request, and the server responds as soon as any of them
 * has new records. This is only an optimisation: after any failure the job goes to sleep, and is woken as usual.
 *
 * A browser has only six connections to a host, so a worker has at most one long request of this kind. The other requests wait only
 * briefly, which also lets jobs that have begun to listen since then join the next request soon.
 */
import { JOB_BATCH_MAX, STEP_LISTEN_MS_MAX } from "../../../../wire/jobs.ts";
import { onceAfterMicrotasks } from "../../../core/async/after-microtasks.ts";
import type { ListenResponse, QueueRoutes } from "../../core/routes.ts";

const SHORT_WAIT_MS = 50;

/** Whether the worker's one long request is in flight. The listeners of all its queues share this object. */
export interface LongListen {
  isInFlight: boolean;
}

export interface ListeningJob {
  /** Returns how much longer the job wants to listen, or 0 if it has stopped. */
  readonly leftMs: () => number;
  /** Returns the job's item of the batch. It is called just before the request is sent. */
  readonly format: (waitMs: number) => string;
}

interface Waiting extends ListeningJob {
  readonly resolve: (response: ListenResponse | null) => void;
}

export class StepListener {
  #waiting: Waiting[] = [];
  #isShortInFlight = false;
  readonly #sendSoon = onceAfterMicrotasks(() => {
    if (!this.longListen.isInFlight) void this.#sendLong();
    if (!this.#isShortInFlight) void this.#sendShort();
  });

  constructor(
    private readonly routes: Pick<QueueRoutes, "listenToSteps">,
    private readonly longListen: LongListen,
  ) {}

  /**
   * Adds the job to the next request, and returns its response. Resolves with null if the job should stop listening, for example because
   * the request has failed.
   */
  listen(job: ListeningJob): Promise<ListenResponse | null> {
    this.#sendSoon();
    return new Promise((resolve) => this.#waiting.push({ ...job, resolve }));
  }

  /** Sends these items without waiting for the requests in flight. After a failure, it returns no responses. */
  sendNow(items: readonly string[]): Promise<(ListenResponse | null)[]> {
    return this.routes.listenToSteps(`{"requests":[${items.join(",")}]}`).catch(() => []);
  }

  async #sendLong(): Promise<void> {
    const batch = this.#takeBatch();
    if (batch.length === 0) return;
    this.longListen.isInFlight = true;
    await this.#send(batch, STEP_LISTEN_MS_MAX);
    this.longListen.isInFlight = false;
    this.#sendSoon();
  }

  async #sendShort(): Promise<void> {
    const batch = this.#takeBatch();
    if (batch.length === 0) return;
    this.#isShortInFlight = true;
    await this.#send(batch, SHORT_WAIT_MS);
    this.#isShortInFlight = false;
    this.#sendSoon();
  }

  /** Removes and returns the jobs for the next request. A job whose time is over is resolved with null instead. */
  #takeBatch(): Waiting[] {
    const listening: Waiting[] = [];
    for (const job of this.#waiting) {
      if (job.leftMs() > 0) listening.push(job);
      else job.resolve(null);
    }
    this.#waiting = listening.slice(JOB_BATCH_MAX);
    return listening.slice(0, JOB_BATCH_MAX);
  }

  async #send(batch: readonly Waiting[], waitMsMax: number): Promise<void> {
    const items = batch.map(({ leftMs, format }) => format(Math.min(Math.ceil(leftMs()), waitMsMax)));
    const responses = await this.sendNow(items);
    for (const [at, { resolve }] of batch.entries()) resolve(responses[at] ?? null);
  }
}
