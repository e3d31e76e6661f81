/**
 * Lets the jobs of one queue hear of their children's ends while they pause before a sleep. Jobs that pause together share a request, which
 * the server holds until any of them has news. That is only a shortcut: after any failure the job goes to sleep, and is woken as usual.
 *
 * A browser has six connections to a host, so only one request of a worker waits for long. The others are short, which also lets the jobs
 * that have begun their pauses since then join soon.
 */
import { JOB_BATCH_MAX, STEP_LISTEN_MS_MAX } from "../../../wire/jobs.ts";
import { onceAfterMicrotasks } from "../../core/async/after-microtasks.ts";
import type { QueueRoutes, StepNews } from "../core/routes.ts";

const SHORT_WAIT_MS = 50;

/** What the listeners of one worker share. */
export interface LongListen {
  isInFlight: boolean;
}

export interface ListeningJob {
  /** Returns the time that is left of the job's pause, which is 0 once that is over. */
  readonly leftMs: () => number;
  /** Returns the job's item of the batch. It is called just before the request is sent. */
  readonly format: (waitMs: number) => string;
}

interface Waiting extends ListeningJob {
  readonly resolve: (news: StepNews | null) => void;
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

  /** Resolves with null if it is of no use to listen further. That is so with a server up to 0.8.0, which does not know `waitMs`. */
  listen(job: ListeningJob): Promise<StepNews | null> {
    this.#sendSoon();
    return new Promise((resolve) => this.#waiting.push({ ...job, resolve }));
  }

  /** Sends these items without waiting for the requests in flight. After a failure, it returns no responses. */
  sendNow(items: readonly string[]): Promise<(StepNews | null)[]> {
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

  /** It also ends the listening of the jobs whose pauses are over. */
  #takeBatch(): Waiting[] {
    const pausing: Waiting[] = [];
    for (const job of this.#waiting) {
      if (job.leftMs() > 0) pausing.push(job);
      else job.resolve(null);
    }
    this.#waiting = pausing.slice(JOB_BATCH_MAX);
    return pausing.slice(0, JOB_BATCH_MAX);
  }

  async #send(batch: readonly Waiting[], waitMsMax: number): Promise<void> {
    const items = batch.map(({ leftMs, format }) => format(Math.min(Math.ceil(leftMs()), waitMsMax)));
    const responses = await this.sendNow(items);
    for (const [at, { resolve }] of batch.entries()) resolve(responses[at] ?? null);
  }
}
