/**
 * Warns if a worker's handlers may be waiting for something that a handler which was left behind still holds, such as a connection of a
 * pool. The worker cannot see such a resource, but it can see the symptom: a handler stays in one place for long, or fails there after a
 * while, as it does when a pool gives up. A pool may also give up at once. Only the error then tells that from a job with a bad body.
 *
 * Work that is merely slow looks the same. So the warning says that, and comes only once for steps and once for the code between them.
 */
import type { ClientClock, ClientTimer } from "../../core/environment.ts";
import type { Delivery } from "./delivery.ts";
import { errorText } from "./error-text.ts";
import { isFatal } from "./fatal-errors.ts";
import { RetryLaterError, SnoozeError } from "./message.ts";

const BLOCKED_MS = 8000;
/** An error after this long may be the timeout of a pool or a lock. */
const SLOW_FAILURE_MS = 1000;
const CHECK_MS = 1000;
/** Matches the errors with which pools and locks give up. */
const EXHAUSTION = /timed? ?out|\bpool|\block|no connections|too many (clients|connections)/i;
/** This many such errors, without any progress of the worker in between, are worth a warning however quickly they come. */
const EXHAUSTIONS_MAX = 3;

/** The clients whose workers have left a handler. The workers of one program often share their pools. */
const clientsWithLeftHandlers = new WeakSet<object>();

/** Call it when the handler has got past the place, or with its failure if it has failed there. */
export type EndStay = (failure: { readonly reason: unknown } | null) => void;

interface Stay {
  readonly delivery: Delivery;
  /** The step whose function is running, or null between operations. */
  readonly step: string | null;
  readonly sinceMs: number;
  /** Its place in `#stays`, until it is removed. */
  index: number;
}

/** Whether this error can come from a pool or a lock, as opposed to the handler's own decisions. */
function mayBeTimeout(error: unknown): boolean {
  return !(isFatal(error) || error instanceof RetryLaterError || error instanceof SnoozeError);
}

export class LeftHandlers {
  /** In no order. Every job passes through here, and a set would cost several times as much. */
  readonly #stays: Stay[] = [];
  readonly #warnedPlaces = new Set<"step" | "gap">();
  /** The errors that match `EXHAUSTION` since the worker's last progress. A step is expected to be retried, so there each job counts once. */
  readonly #exhaustions = new Set<Stay | string>();
  #isClosed = false;
  #timer: ClientTimer | null = null;

  /** `client` is any object that the workers of one client share. */
  constructor(
    private readonly clock: ClientClock,
    private readonly client: object,
  ) {}

  noteLeft(): void {
    clientsWithLeftHandlers.add(this.client);
    this.#watch();
  }

  /** Call it when a step's function has returned, or a handler has returned or gone to sleep without a failure. */
  noteProgress(): void {
    if (this.#exhaustions.size > 0) this.#exhaustions.clear();
  }

  /** Forgets the handlers that have timed out long ago. They may never end, and must still be collected. */
  noteTimeout(): void {
    const nowMs = this.clock.monotonicMs();
    for (const stay of [...this.#stays]) {
      if (stay.delivery.abortReason !== null && nowMs - stay.sinceMs > 2 * BLOCKED_MS) this.#remove(stay);
    }
  }

  /** Call it when a step's function starts. `step` is null when a handler has no open operation. */
  enter(delivery: Delivery, step: string | null): EndStay {
    const stay = { delivery, step, sinceMs: this.clock.monotonicMs(), index: this.#stays.length };
    this.#stays.push(stay);
    this.#watch();
    return (failure) => {
      if (this.#remove(stay) && failure !== null && mayBeTimeout(failure.reason)) this.#noteFailure(stay, failure.reason);
    };
  }

  close(): void {
    this.#timer?.cancel();
    this.#isClosed = true;
  }

  /** Returns false if the stay has been removed before. */
  #remove(stay: Stay): boolean {
    if (this.#stays[stay.index] !== stay) return false;
    const last = this.#stays.pop();
    if (last !== undefined && last !== stay) {
      last.index = stay.index;
      this.#stays[stay.index] = last;
    }
    return true;
  }

  get #mayWarn(): boolean {
    return !this.#isClosed && clientsWithLeftHandlers.has(this.client);
  }

  #watch(): void {
    if (!this.#mayWarn || this.#stays.length === 0) return;
    this.#timer ??= this.clock.schedule(CHECK_MS, () => {
      this.#timer = null;
      const oldestFirst = this.#stays.toSorted((left, right) => left.sinceMs - right.sinceMs);
      for (const stay of oldestFirst) this.#warnAfter(BLOCKED_MS, stay, "has spent");
      this.#watch();
    });
  }

  #noteFailure(stay: Stay, error: unknown): void {
    const { delivery, step } = stay;
    this.#warnAfter(SLOW_FAILURE_MS, stay, "has failed after");
    if (!this.#mayWarn || delivery.abortReason !== null || !EXHAUSTION.test(errorText(error))) return;
    if (this.#exhaustions.size < EXHAUSTIONS_MAX) this.#exhaustions.add(step === null ? stay : delivery.job.ref);
    if (this.#exhaustions.size < EXHAUSTIONS_MAX) return;
    this.#warnOnce(
      stay,
      `jobs fail again and again ${describePlace(step)}, as if a pool were empty; ignore this if a service is just down`,
    );
  }

  #warnAfter(limitMs: number, stay: Stay, symptom: string): void {
    const elapsedMs = this.clock.monotonicMs() - stay.sinceMs;
    if (elapsedMs < limitMs) return;
    const problem = `the handler ${symptom} ${Math.floor(elapsedMs / 1000)} s ${describePlace(stay.step)}`;
    this.#warnOnce(stay, `${problem}; ignore this if that work is just slow`);
  }

  #warnOnce({ delivery, step }: Stay, problem: string): void {
    const place = step === null ? "gap" : "step";
    if (!this.#mayWarn || this.#warnedPlaces.has(place)) return;
    this.#warnedPlaces.add(place);
    const cause = "otherwise, earlier handlers were left at a sleep or a retry, and their finally blocks have not run";
    delivery.warn(`${problem}; ${cause}; if they hold a connection, a lock or a slot around steps, release it with job.defer`);
  }
}

function describePlace(step: string | null): string {
  return step === null ? "outside steps" : `in the step ${JSON.stringify(step)}`;
}
