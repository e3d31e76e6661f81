/**
 * Runs the CPU-heavy part of costly requests in short slices, one slice per turn of the event loop. Network input and
 * disk completions are handled between slices, so cheap requests stay fast however many costly ones are waiting.
 *
 * Each kind of job has a lane, and the lanes take turns. Within a lane jobs run in order of arrival, so a job that has not
 * started holds no partial result. A full lane rejects new jobs with `unavailable`.
 */

import type { Clock } from "../clock.ts";
import { unavailable } from "../errors.ts";
import type { MaybePromise } from "./maybe-promise.ts";

/** Yields after each step, which should take about 0.1 ms. After yielding a promise, a job resumes once that has settled. */
export type Job<T> = Generator<Promise<unknown> | undefined, T, void>;

/** A job that never waits, so it can also run outside the queue. */
export type Steps<T> = Generator<undefined, T, void>;

/** Unfinished jobs per lane. Unusually large jobs have their own lanes, so that ordinary ones do not wait behind them. */
export const LANE_JOBS_MAX = {
  /** The budget for request bodies already bounds these, and some producers drop a batch that gets 503. */
  parse: Number.POSITIVE_INFINITY,
  largeParse: Number.POSITIVE_INFINITY,
  list: 256,
  largeList: 256,
  admin: 256,
  search: 64,
  /** Scans of all topics' names. A Kafka connection has at most one. */
  topicScan: Number.POSITIVE_INFINITY,
  /** The budget for responses already bounds these, and a response that has begun cannot be rejected. */
  page: Number.POSITIVE_INFINITY,
} as const;

export type Lane = keyof typeof LANE_JOBS_MAX;

/** An append takes several turns of the event loop and waits for a slice in each, so slices are short. */
const SLICE_MS_MIN = 0.05;
/** On a busy node a slice grows to this share of the time since the previous one, so that jobs do not starve. */
const SLICE_SHARE = 1 / 4;
const SLICE_MS_MAX = 2;
/** Ends a slice even if the clock does not advance. */
export const SLICE_STEPS_MAX = 32;

interface Entry {
  /** Runs one step. Returns the promise to wait for, if any. */
  readonly step: () => Promise<unknown> | "paused" | "finished";
}

export class WorkQueue {
  /** Runnable jobs. The lane whose turn is next comes first; an empty lane is absent. */
  readonly #runnable = new Map<Lane, Set<Entry>>();
  readonly #counts: Record<Lane, number> = { parse: 0, largeParse: 0, list: 0, largeList: 0, admin: 0, search: 0, topicScan: 0, page: 0 };
  #isScheduled = false;
  #scheduledMs = 0;

  constructor(private readonly clock: Pick<Clock, "monotonicMs" | "soon">) {}

  /** Resolves with the job's result. Rejects with its error, or with `unavailable` if the lane is full or `signal` aborts. */
  run<T>(lane: Lane, job: Job<T>, signal?: AbortSignal): Promise<T> {
    if (this.#counts[lane] >= LANE_JOBS_MAX[lane]) {
      return Promise.reject(unavailable(`${LANE_JOBS_MAX[lane]} requests of this kind are already waiting on this node`));
    }
    const { promise, resolve, reject } = Promise.withResolvers<T>();
    const step: Entry["step"] = () => {
      try {
        if (signal?.aborted) throw unavailable("the client disconnected");
        const next = job.next();
        if (!next.done) return next.value ?? "paused";
        resolve(next.value);
      } catch (error) {
        reject(error);
      }
      this.#counts[lane] -= 1;
      return "finished";
    };
    this.#counts[lane] += 1;
    this.#add(lane, { step });
    return promise;
  }

  #add(lane: Lane, entry: Entry): void {
    this.#runnable.set(lane, (this.#runnable.get(lane) ?? new Set<Entry>()).add(entry));
    this.#schedule();
  }

  #schedule(): void {
    if (this.#isScheduled || this.#runnable.size === 0) return;
    this.#isScheduled = true;
    this.#scheduledMs = this.clock.monotonicMs();
    this.clock.soon(() => {
      this.#runSlice();
      this.#isScheduled = false;
      this.#schedule();
    });
  }

  /** A slice ends with its job: the caller's continuation, such as sending the response, also runs in this turn. */
  #runSlice(): void {
    const [first] = this.#runnable;
    if (first === undefined) return;
    const [lane, entries] = first;
    const [entry] = entries;
    if (entry === undefined) return;
    const startedMs = this.clock.monotonicMs();
    const endMs = startedMs + Math.min(Math.max((startedMs - this.#scheduledMs) * SLICE_SHARE, SLICE_MS_MIN), SLICE_MS_MAX);
    let state = entry.step();
    for (let steps = 1; state === "paused" && steps < SLICE_STEPS_MAX && this.clock.monotonicMs() < endMs; steps++) state = entry.step();
    if (state !== "paused") entries.delete(entry);
    this.#runnable.delete(lane);
    if (entries.size > 0) this.#runnable.set(lane, entries);
    if (state instanceof Promise) {
      const resume = () => this.#add(lane, entry);
      state.then(resume, resume);
    }
  }
}

/** `await` for a job: `yield* waitFor(value)`. Other jobs run meanwhile. */
export function* waitFor<T>(value: MaybePromise<T>): Job<T> {
  if (!(value instanceof Promise)) return value;
  let outcome = (): T => {
    throw new Error("a job resumed before its promise settled");
  };
  yield value.then(
    (result) => {
      outcome = () => result;
    },
    (error: unknown) => {
      outcome = () => {
        throw error;
      };
    },
  );
  return outcome();
}

/** Resolves in the caller's turn. For a short task that many requests repeat, such as reading the next page. */
export function takeTurn(queue: WorkQueue, lane: Lane = "page"): Promise<void> {
  return queue.run(lane, noSteps());
}

function* noSteps(): Steps<void> {}

/** Runs all steps now, for input that is too small to be worth queueing. */
export function runInline<T>(steps: Steps<T>): T {
  for (;;) {
    const next = steps.next();
    if (next.done) return next.value;
  }
}

/** Parsing this much takes well under a millisecond. */
const INLINE_PARSE_BYTES_MAX = 32 * 1024;
/** Clients batch up to 1 MiB of values by default. */
const ORDINARY_PARSE_BYTES_MAX = 1.5 * 1024 * 1024;

/** Parses a request body: a small one immediately, a large one in the queue. */
export function parseBody<T>(queue: WorkQueue, body: Uint8Array, parse: (body: Uint8Array) => Steps<T>): MaybePromise<T> {
  if (body.length <= INLINE_PARSE_BYTES_MAX) return runInline(parse(body));
  return queue.run(body.length <= ORDINARY_PARSE_BYTES_MAX ? "parse" : "largeParse", parse(body));
}
