/**
 * Makes a test show what an outage does to a handler: the worker leaves it at a step, and later runs it again from the top.
 *
 * A step fails by throwing a `SnoozeError` in place of its function. The handler cannot tell that from a failed attempt with a backoff. But
 * it uses no attempt and takes no time, so a correct handler has the same result.
 */
import { describeValue, invalidInput } from "../client/core/arguments/input.ts";
import { type QueueMessage, SnoozeError } from "../client/index.ts";
import { replayAllReports } from "../client/queue/core/delivered-steps.ts";

/** A job whose steps have other names in each delivery would never end without this bound. */
const UNRETRIED_STEPS_MAX = 4;

/** A job of a plain or a typed queue. */
type SteppedJob = Pick<QueueMessage, "queue" | "firstRef" | "step">;

/** What has been done to one job, in all its deliveries. */
interface History {
  readonly failedSteps: Set<string>;
  /** The steps that have failed, and have not started again. */
  readonly unretriedSteps: Set<string>;
  /** Whether the latest delivery has been made to fail. */
  hasFailed: boolean;
  /** Waits and calls count too. */
  hasSteps: boolean;
  hasReturned: boolean;
}

/**
 * Wraps a handler for a test, as in `queue.work(failEachStepOnce(handler))`. Each step fails once before its function runs, and the handler
 * then starts again from the top. It also starts again once after it has returned, as it would after a crash. That shows a `finally` around
 * steps that never runs, and code outside steps that must not run twice.
 *
 * These failures use no attempts, have no backoff, and reach neither a `catch` nor `onError`. Nothing fails while another step's function
 * or a call is running, or while a step that has really failed has no outcome, because that could change the winner of a race. A job
 * without steps, waits or calls runs as usual.
 */
export function failEachStepOnce<Job extends SteppedJob, Result>(
  handler: (job: Job) => Result | Promise<Result>,
): (job: Job) => Promise<Result> {
  if (typeof handler !== "function") throw invalidInput(`failEachStepOnce got ${describeValue(handler)}; pass the handler of work`);
  const histories = new Map<string, History>();
  return async (job) => {
    if (typeof job?.step !== "function") throw invalidInput("failEachStepOnce got no job with steps; use it with work, and not workBatch");
    const key = `${job.queue} ${job.firstRef}`;
    const history = histories.get(key) ?? {
      failedSteps: new Set(),
      unretriedSteps: new Set(),
      hasFailed: false,
      hasSteps: false,
      hasReturned: false,
    };
    histories.set(key, history);
    const failures = new DeliveryFailures(history);
    failures.attachTo(job as SteppedJob as QueueMessage);
    const result = await handler(job);
    failures.failAfterReturn();
    return result;
  };
}

/** Decides where one delivery fails. */
class DeliveryFailures {
  /** The number of calls and of functions of steps that are running. They would go on during a replay, and gain a lead. */
  #runningCount = 0;
  /**
   * The steps whose functions have thrown, and whose outcomes the handler has yet to get. Such a failure would overtake a step that is made
   * to fail meanwhile, and the worker would then hold that step back for 30 s, as the possible loser of a race.
   */
  readonly #failingSteps = new Set<string>();
  #hasFailed = false;

  constructor(private readonly history: History) {}

  /** Changes the job in place, because a copy would lack its private fields. */
  attachTo(job: QueueMessage): void {
    if (this.history.hasFailed) replayAllReports(job);
    this.history.hasFailed = false;
    const { step, call, callEach, sleep, waitFor, next } = job;
    const failures = this;
    // Each method passes its own `this` on, so that one which the handler has destructured fails as it does in production.
    Object.assign(job, {
      step(...[name, run, options]: Parameters<typeof step>) {
        // The worker reports a step that has no function.
        const stepping = step.call(this, name, typeof run === "function" ? () => failures.#failOrRun(name, run) : run, options);
        return onceSettled(stepping, () => failures.#failingSteps.delete(name));
      },
      call(...given: Parameters<typeof call>) {
        return failures.#countCall(call.apply(this, given));
      },
      callEach(...given: Parameters<typeof callEach>) {
        return failures.#countCall(callEach.apply(this, given));
      },
      sleep(...given: Parameters<typeof sleep>) {
        return failures.#noteWait(sleep.apply(this, given));
      },
      waitFor(...given: Parameters<typeof waitFor>) {
        return failures.#noteWait(waitFor.apply(this, given));
      },
      next(...given: Parameters<typeof next>) {
        return failures.#noteWait(next.apply(this, given));
      },
    });
  }

  failAfterReturn(): void {
    if (!this.history.hasSteps || this.history.hasReturned || this.#runningCount > 0) return;
    this.history.hasReturned = true;
    this.#fail();
  }

  #fail(): never {
    this.#hasFailed = true;
    this.history.hasFailed = true;
    throw new SnoozeError(0);
  }

  async #failOrRun(name: string, run: () => unknown): Promise<unknown> {
    this.#failIfDue(name);
    this.#runningCount += 1;
    try {
      return await run();
    } catch (error) {
      this.#failingSteps.add(name);
      throw error;
    } finally {
      this.#runningCount -= 1;
    }
  }

  #failIfDue(name: string): void {
    const { history } = this;
    history.hasSteps = true;
    // Steps that start together must also start together in the next delivery.
    if (this.#hasFailed) throw new SnoozeError(0);
    history.unretriedSteps.delete(name);
    if (history.failedSteps.has(name) || history.unretriedSteps.size >= UNRETRIED_STEPS_MAX) return;
    if (this.#runningCount > 0 || this.#failingSteps.size > 0) return;
    history.failedSteps.add(name);
    history.unretriedSteps.add(name);
    this.#fail();
  }

  #noteWait<Value>(waiting: Value): Value {
    this.history.hasSteps = true;
    return waiting;
  }

  #countCall<Value>(calling: Promise<Value>): Promise<Value> {
    this.history.hasSteps = true;
    this.#runningCount += 1;
    return onceSettled(calling, () => {
      this.#runningCount -= 1;
    });
  }
}

/** Returns the same promise. Its own `then` would tell the worker that the handler awaits it. */
function onceSettled<Value>(operation: Promise<Value>, noteEnd: () => void): Promise<Value> {
  Promise.prototype.then.call(operation, noteEnd, noteEnd);
  return operation;
}
