/**
 * Warns once if a worker's handlers seem to wait for something that a handler which was left behind still holds, such as a connection of a
 * pool. The worker cannot see such a resource, but it can see the symptom.
 *
 * A handler is always at some place: in the function of a step, or in the code between two operations. A place is blocked if a handler has
 * been there for `BLOCKED_MS`, no other has got past it meanwhile, and it was quick whenever a handler has passed it. So a step that is
 * just slow causes no warning.
 */
import type { ClientClock, ClientTimer } from "../../core/environment.ts";
import type { Delivery } from "./delivery.ts";

const BLOCKED_MS = 8000;
const QUICK_MS_MAX = 2000;
const CHECK_MS = 1000;
/** The names of steps may include ids, so there is no natural bound. */
const PLACES_MAX = 10_000;

interface Passages {
  readonly longestMs: number;
  readonly lastAtMs: number;
}

interface Stay {
  readonly place: string;
  readonly delivery: Delivery;
  /** The step whose function is running, or null between operations. */
  readonly step: string | null;
  readonly sinceMs: number;
}

export class LeftHandlers {
  readonly #passages = new Map<string, Passages>();
  readonly #stays = new Set<Stay>();
  #leftCount = 0;
  #hasWarned = false;
  #timer: ClientTimer | null = null;

  constructor(private readonly clock: ClientClock) {}

  noteLeft(): void {
    this.#leftCount += 1;
    this.#watch();
  }

  /** Forgets the handlers that have timed out long ago. They may never end, and must still be collected. */
  noteTimeout(): void {
    const nowMs = this.clock.monotonicMs();
    for (const stay of this.#stays) {
      if (stay.delivery.abortReason !== null && nowMs - stay.sinceMs > 2 * BLOCKED_MS) this.#stays.delete(stay);
    }
  }

  /** Call it when a step's function starts, and call the returned function when that ends. */
  enterStep(delivery: Delivery, name: string): () => void {
    return this.#enter(delivery, `in ${name}`, name);
  }

  /** Like `enterStep`, for a handler that has no open operation, and has started this many so far. */
  enterGap(delivery: Delivery, operationCount: number): () => void {
    return this.#enter(delivery, `after ${operationCount}`, null);
  }

  close(): void {
    this.#timer?.cancel();
    this.#leftCount = 0;
  }

  #enter(delivery: Delivery, placeInHandler: string, step: string | null): () => void {
    const stay = { place: `${delivery.job.queue} ${placeInHandler}`, delivery, step, sinceMs: this.clock.monotonicMs() };
    this.#stays.add(stay);
    this.#watch();
    return () => {
      if (this.#stays.delete(stay)) this.#notePassage(stay);
    };
  }

  #notePassage({ place, sinceMs }: Stay): void {
    const nowMs = this.clock.monotonicMs();
    const longestMs = Math.max(nowMs - sinceMs, this.#passages.get(place)?.longestMs ?? 0);
    if (this.#passages.size >= PLACES_MAX) this.#passages.clear();
    this.#passages.set(place, { longestMs, lastAtMs: nowMs });
  }

  #watch(): void {
    if (this.#leftCount === 0 || this.#hasWarned || this.#stays.size === 0) return;
    this.#timer ??= this.clock.schedule(CHECK_MS, () => {
      this.#timer = null;
      const blocked = [...this.#stays].find((stay) => this.#isBlocked(stay));
      if (blocked === undefined) this.#watch();
      else this.#warn(blocked);
    });
  }

  #isBlocked({ place, sinceMs }: Stay): boolean {
    const passages = this.#passages.get(place);
    if (passages === undefined || passages.longestMs > QUICK_MS_MAX) return false;
    return this.clock.monotonicMs() - Math.max(sinceMs, passages.lastAtMs) >= BLOCKED_MS;
  }

  #warn({ delivery, step }: Stay): void {
    this.#hasWarned = true;
    const where = step === null ? "outside steps" : `in the step ${JSON.stringify(step)}`;
    const problem = `the handler has been blocked for ${BLOCKED_MS} ms ${where}, where it used to be quick`;
    const cause = `this worker has left ${this.#leftCount} of its handlers at a sleep or a retry, and their finally blocks have not run`;
    delivery.warn(`${problem}; ${cause}; if they hold a connection, a lock or a slot around steps, release it with job.defer`);
  }
}
