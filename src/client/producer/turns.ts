/**
 * Lets the requests of a Cloudflare Worker share a producer. A Worker drops a request's timers, connections and promises when that
 * request ends, which may happen at any moment, and fails a request that waits only for another one.
 *
 * - A request that waits for the producer polls with a timer of its own. Other requests only note the outcome of its calls.
 * - The waiting requests take turns at sending. A turn sends the batches that are ready, whoever wrote their records.
 * - The holder of a turn keeps showing that it is alive. If it stops, the next request takes over and resends the batches in flight
 *   with the same stamps. That is safe even if the holder was only slow, because its turn then never continues.
 */
import { Burst } from "../core/async/burst.ts";
import { type ClientClock, type ClientTimer, pause } from "../core/environment.ts";
import type { Waiter } from "./queue.ts";

const HEARTBEAT_MS = 50;
const TAKEOVER_MS = 500;
/** A request polls after this share of the time that it has waited, within the bounds. */
const POLL_SHARE = 1 / 4;
const POLL_MS_MIN = 2;
const POLL_MS_MAX = 50;

export interface Turn {
  /** Settles like `step`, or never if another request has taken over by then. Everything that a turn awaits goes through it. */
  guard<T>(step: Promise<T>): Promise<T>;
}

/** For the runtimes in which work outlives the call that started it. */
export const ENDLESS_TURN: Turn = { guard: (step) => step };

export interface TurnWork {
  isPending(): boolean;
  /** Resumes what an earlier turn has left unfinished, or starts the next batches. It never rejects. */
  run(turn: Turn): Promise<void>;
}

interface Call {
  /** Settles the caller's promise. Null until the outcome is known. */
  finish: (() => void) | null;
}

interface Holder {
  aliveMs: number;
}

export class Turns {
  readonly #calls = new Burst<Set<Call>>(
    () => new Set(),
    (calls) => void this.#attend(calls),
  );
  #holder: Holder | null = null;

  constructor(
    private readonly clock: ClientClock,
    private readonly work: TurnWork,
  ) {}

  /** Like `new Promise`, but any request may call the waiter. */
  wait<T>(start: (waiter: Waiter<T>) => void): Promise<T> {
    return new Promise((resolve, reject) => {
      const call: Call = { finish: null };
      start({
        resolve: (value) => {
          call.finish ??= () => resolve(value);
        },
        reject: (reason) => {
          call.finish ??= () => reject(reason);
        },
      });
      if (call.finish === null) this.#calls.join().add(call);
      else call.finish();
    });
  }

  /** Runs in the request that made the calls, until they have all finished. */
  async #attend(calls: Set<Call>): Promise<void> {
    const startMs = this.clock.monotonicMs();
    while (calls.size > 0) {
      const nowMs = this.clock.monotonicMs();
      const isFree = this.#holder === null || nowMs - this.#holder.aliveMs > TAKEOVER_MS;
      if (isFree && this.work.isPending()) await this.#takeTurn();
      else await pause(this.clock, Math.min(Math.max(POLL_MS_MIN, (nowMs - startMs) * POLL_SHARE), POLL_MS_MAX));
      for (const call of calls) {
        if (call.finish === null) continue;
        call.finish();
        calls.delete(call);
      }
    }
  }

  /** Resolves once the turn is over, or was taken over. */
  #takeTurn(): Promise<void> {
    const holder: Holder = { aliveMs: this.clock.monotonicMs() };
    this.#holder = holder;
    const haltIfReplaced = () => (this.#holder === holder ? undefined : new Promise<never>(() => {}));
    return new Promise((resolve) => {
      let timer: ClientTimer | null = null;
      const beat = (): void => {
        holder.aliveMs = this.clock.monotonicMs();
        if (this.#holder === holder) timer = this.clock.schedule(HEARTBEAT_MS, beat);
        else resolve();
      };
      beat();
      void this.work.run({ guard: (step) => step.finally(haltIfReplaced) }).then(() => {
        timer?.cancel();
        this.#holder = null;
        resolve();
      });
    });
  }
}
