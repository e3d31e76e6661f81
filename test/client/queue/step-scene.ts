/** One job on a node in memory, and workers that each run one delivery of it. */
import { PicoClient } from "../../../src/client/index.ts";
import { PayloadCluster } from "../../services/payloads/payload-cluster.ts";
import { eventually } from "../../support/eventually.ts";

export const DAY_MS = 86_400_000;

export class Scene {
  readonly cluster = new PayloadCluster();
  /** What the workers have passed to `onError`. */
  readonly errors = [];
  /** The names of the functions that have run. */
  readonly ran = [];
  /** Added to the workers' monotonic clock, as by a pause of their process. */
  pausedMs = 0;
  /** The latest timer of each long delay. It runs only if a test calls it. */
  readonly longTimers = new Map();
  /** The workers' short timers take this share of their time. */
  timerScale = 1;
  intercept = (_url, _body, send) => send();

  static withJob(settings = {}, sendOptions = {}) {
    return new Scene().start(settings, sendOptions);
  }

  async start(settings, sendOptions) {
    this.node = await this.cluster.start();
    const { url } = this.node;
    const clock = {
      nowMs: () => Date.now(),
      monotonicMs: () => this.pausedMs,
      schedule: (delayMs, run) => {
        // Only the pauses for retries and branches are this short. No lease or request of these tests may time out.
        const handle = delayMs <= 1000 ? setTimeout(run, delayMs * this.timerScale) : undefined;
        if (handle === undefined) this.longTimers.set(delayMs, run);
        return { cancel: () => clearTimeout(handle) };
      },
    };
    const intercepted = (target, init) => this.intercept(target, new TextDecoder().decode(init.body), () => fetch(target, init));
    this.client = new PicoClient({ url, seams: { clock, fetch: intercepted } });
    this.queue = this.client.queue("jobs");
    await this.queue.create({ backoffMs: 0, leaseMs: 60_000, ...settings });
    this.job = this.queue.job(await this.queue.send("order", sendOptions));
    return this;
  }

  /** Returns a step's function. */
  does(name, value = name) {
    return () => {
      this.ran.push(name);
      return value;
    };
  }

  /** Runs one delivery, and returns the job's outcome or state after it. */
  async deliver(handler, options = {}) {
    const stop = new AbortController();
    const once = (message) => {
      stop.abort();
      return handler(message);
    };
    await this.queue.work(once, { concurrency: 1, signal: stop.signal, onError: (error) => this.errors.push(error.message), ...options });
    const { state, outcome } = await this.job.describe();
    return outcome ?? state;
  }

  /** Runs a worker until the job has succeeded or died. Unlike that of `deliver`, it also makes the retries that have no backoff. */
  async workToEnd(handler, options = {}) {
    const stop = new AbortController();
    const working = this.queue.work(handler, { concurrency: 1, signal: stop.signal, ...options });
    await eventually(async () => {
      const { state, outcome } = await this.job.describe();
      return outcome === "succeeded" || state === "dead";
    }).finally(() => stop.abort());
    await working;
  }

  async records() {
    return (await this.job.steps()).map(({ type, name }) => `${type} ${name}`);
  }

  [Symbol.asyncDispose]() {
    return this.cluster[Symbol.asyncDispose]();
  }
}

export const fail = () => Promise.reject(new Error("no luck"));
