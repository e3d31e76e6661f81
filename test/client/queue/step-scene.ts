/** One job on a node in memory, and workers that each run one delivery of it. */
import { PicoClient } from "../../../src/client/index.ts";
import { PayloadCluster } from "../../services/payloads/payload-cluster.ts";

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
  intercept = (_url, _body, send) => send();

  static async withJob(settings = {}, sendOptions = {}) {
    const scene = new Scene();
    scene.node = await scene.cluster.start();
    const { url } = scene.node;
    const clock = {
      nowMs: () => Date.now(),
      monotonicMs: () => scene.pausedMs,
      schedule(delayMs, run) {
        // Only the pauses for retries and branches are this short. No lease or request of these tests may time out.
        const handle = delayMs <= 1000 ? setTimeout(run, delayMs) : undefined;
        if (handle === undefined) scene.longTimers.set(delayMs, run);
        return { cancel: () => clearTimeout(handle) };
      },
    };
    const intercepted = (target, init) => scene.intercept(target, new TextDecoder().decode(init.body), () => fetch(target, init));
    scene.queue = new PicoClient({ url, seams: { clock, fetch: intercepted } }).queue("jobs");
    await scene.queue.create({ backoffMs: 0, leaseMs: 60_000, ...settings });
    scene.job = scene.queue.job(await scene.queue.send("order", sendOptions));
    return scene;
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

  async records() {
    return (await this.job.steps()).map(({ type, name }) => `${type} ${name}`);
  }

  [Symbol.asyncDispose]() {
    return this.cluster[Symbol.asyncDispose]();
  }
}

export const fail = () => Promise.reject(new Error("no luck"));
