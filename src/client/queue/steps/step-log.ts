/**
 * A worker's copy of one job's records, and the requests that read and extend them.
 *
 * One request is in flight at a time. Each names the records that the worker has, and the server stores nothing if there are more. So a
 * request is safe to repeat, and the worker learns of every record that comes before its own.
 */
import type { JobStep } from "../../../wire/jobs.ts";
import type { ClientClock } from "../../core/environment.ts";
import { isStreamError, StreamError } from "../../core/stream-error.ts";
import type { QueueMessage } from "../core/message.ts";
import { isRejection, type Outages } from "../core/outages.ts";
import type { QueueRoutes, StepExchange } from "../core/routes.ts";
import type { StepBatches } from "./step-batches.ts";

/** Each name has one of each at most: a step's value, the start of a wait, and the end of that wait. */
export type StepKind = "value" | "start" | "end";

const KINDS: Readonly<Record<JobStep["type"], StepKind>> = { step: "value", wait: "start", sleep: "start", signal: "end", elapsed: "end" };

/** `index` is the record's place among those that count. */
export type KnownStep = JobStep & { readonly index: number };

const lacksOfSteps = new WeakSet<StreamError>();

export interface NewStep {
  readonly type: Exclude<JobStep["type"], "signal">;
  readonly name: string;
  /** JSON text. */
  readonly value?: string | undefined;
  readonly ms?: number;
}

export interface StepLogDeps {
  readonly clock: ClientClock;
  readonly routes: Pick<QueueRoutes, "exchangeSteps" | "describe">;
  readonly batches: StepBatches;
  readonly outages: Outages;
  /** Called if the server says that the lease is over. */
  readonly onStale: () => void;
}

export class StepLog {
  /** The number of the job's records that the worker has seen. */
  count = 0;
  /** The monotonic time of the last response. */
  respondedAtMs = Number.NEGATIVE_INFINITY;
  /** The first record of each kind and name, which is the one that counts. */
  readonly #first = new Map<string, KnownStep>();
  /** The server's time less this machine's monotonic one. */
  #clockOffsetMs = 0;
  /** Resolves once the last request has ended. It never rejects. */
  #turn: Promise<unknown> = Promise.resolve();
  #reading: Promise<void> | null = null;

  constructor(
    private readonly deps: StepLogDeps,
    private readonly message: QueueMessage,
  ) {}

  /** Waits are measured by the server's clock, because the job may go on at a worker whose clock differs. */
  get serverNowMs(): number {
    return this.deps.clock.monotonicMs() + this.#clockOffsetMs;
  }

  find(kind: StepKind, name: string): KnownStep | undefined {
    return this.#first.get(`${kind} ${name}`);
  }

  /** Reads the records that the worker lacks, and so also learns whether its lease is current. Concurrent calls share a request. */
  read(): Promise<void> {
    this.#reading ??= this.#inTurn(async () => {
      await this.#exchange(null);
    }).finally(() => {
      this.#reading = null;
    });
    return this.#reading;
  }

  /** Returns the record of this kind and name that counts, which may be another writer's. Returns null if the server takes no more. */
  store(step: NewStep): Promise<KnownStep | null> {
    const kind = KINDS[step.type];
    return this.#inTurn(async () => {
      let hasNews = true;
      while (hasNews && this.find(kind, step.name) === undefined) hasNews = await this.#exchange(step);
      return this.find(kind, step.name) ?? null;
    });
  }

  #inTurn<Result>(request: () => Promise<Result>): Promise<Result> {
    const result = this.#turn.then(request);
    this.#turn = result.catch(() => {});
    return result;
  }

  /** Returns whether the worker has more records than before. */
  async #exchange(step: NewStep | null): Promise<boolean> {
    const { clock, batches, outages, onStale } = this.deps;
    const { ref, receipt } = this.message;
    if (ref === "") throw unsupported(null);
    const from = this.count;
    const json = step === null ? null : formatStep(step);
    const body = `{"receipt":${JSON.stringify(receipt)},"from":${from}${json === null ? "" : `,"step":${json}`}}`;
    const response = (await batches.exchange(ref, body)) ?? (await outages.repeat(() => this.#sendAlone(body)));
    this.respondedAtMs = clock.monotonicMs();
    if (response === null || response.status === "stale") onStale();
    if (response === null || response.next <= from) return false;
    this.#clockOffsetMs = response.nowMs - this.respondedAtMs;
    const records = response.stored && json !== null ? [{ ...JSON.parse(json), atMs: response.nowMs }] : response.steps;
    for (const record of records as readonly JobStep[]) {
      const key = `${KINDS[record.type]} ${record.name}`;
      if (!this.#first.has(key)) this.#first.set(key, { ...record, index: this.#first.size });
    }
    this.count = response.next;
    if (response.more) await this.#exchange(null);
    return true;
  }

  /** Returns null if the queue has been deleted. */
  async #sendAlone(body: string): Promise<StepExchange | null> {
    const send = (): Promise<StepExchange> => this.deps.routes.exchangeSteps(this.message.ref, body);
    try {
      return await send().catch((error: unknown) => (isStreamError(error, "not_found") ? this.#sendAgain(send) : Promise.reject(error)));
    } catch (error) {
      const mayPass = isStreamError(error) && !isRejection(error) && error.code !== "internal" && error.code !== "unsupported";
      throw mayPass ? error.with({}, { isRetryable: true }) : error;
    }
  }

  /** A missing queue and a server without the route both respond with 404. The queue may also have been created again since. */
  async #sendAgain(send: () => Promise<StepExchange>): Promise<StepExchange | null> {
    try {
      await this.deps.routes.describe(undefined);
    } catch (error) {
      if (isStreamError(error, "not_found")) return null;
      throw error;
    }
    return send().catch((error: unknown) => Promise.reject(isStreamError(error, "not_found") ? unsupported(error) : error));
  }
}

function formatStep({ value, ...others }: NewStep): string {
  const json = JSON.stringify(others);
  return value === undefined ? json : `${json.slice(0, -1)},"value":${value}}`;
}

function unsupported(cause: unknown): StreamError {
  const error = new StreamError("unsupported", "the server does not support the steps of jobs; upgrade it to 0.6.0 or later", { cause });
  lacksOfSteps.add(error);
  return error;
}

/** A handler may get `unsupported` from a call of its own too, which is an ordinary failure. */
export function isLackOfSteps(error: unknown): boolean {
  return isStreamError(error) && lacksOfSteps.has(error);
}
