/**
 * The state that all parts of a run share: time, randomness, the trace and the failure. Only the first failure is recorded,
 * because later ones are its consequences.
 */

import { Breakpoints } from "./breakpoints.ts";
import { Prng } from "./prng.ts";
import { Scheduler } from "./scheduler.ts";
import { Trace } from "./trace.ts";

/** A run with more steps than this is assumed to be in an endless loop. */
const STEPS_MAX = 3_000_000;

/** A checked property was violated. */
export class SimulationFailure extends Error {
  override readonly name = "SimulationFailure";
}

export class World {
  readonly prng: Prng;
  readonly trace: Trace;
  readonly scheduler: Scheduler;
  readonly breakpoints: Breakpoints;
  #failure: Error | null = null;
  /** While false, backends respond quickly and reliably, and no process is crashed or paused. */
  faultsOn = false;

  constructor(seed: string, onLine: ((line: string) => void) | null = null) {
    this.prng = new Prng(seed);
    this.trace = new Trace(onLine);
    this.scheduler = new Scheduler(this.prng.branch("scheduler"), this.trace);
    this.breakpoints = new Breakpoints(this.trace);
  }

  get failure(): Error | null {
    return this.#failure;
  }

  get nowMs(): number {
    return this.scheduler.nowMs;
  }

  /** Records a failure and returns it for the caller to throw. The run ends before its next event. */
  failed(message: string): SimulationFailure {
    const failure = new SimulationFailure(`${message} (at ${this.nowMs.toFixed(3)} ms)`);
    this.record(failure);
    return failure;
  }

  check(condition: boolean, message: () => string): void {
    if (!condition) throw this.failed(message());
  }

  /** Records an unexpected error as the run's failure. */
  record(error: unknown): void {
    if (this.#failure !== null) return;
    this.#failure = error instanceof Error ? error : new SimulationFailure(String(error));
    this.trace.note(`failure: ${this.#failure.message}`);
  }

  /** Runs an actor's work in the background. A rejection fails the run. */
  spawn(work: Promise<void>): void {
    work.catch((error: unknown) => this.record(error));
  }

  /**
   * Runs events until `isDone` returns true or the run fails. The run also fails if it takes more than `limitMs` of true time,
   * or if the event queue becomes empty.
   */
  runUntil(isDone: () => boolean, limitMs: number, what: string): void {
    const endMs = this.nowMs + limitMs;
    while (this.#failure === null && !isDone()) {
      let isStepped = false;
      try {
        isStepped = this.scheduler.step();
      } catch (error) {
        this.record(error);
        return;
      }
      if (!isStepped) this.record(new SimulationFailure(`${what}: not finished, but no events are left`));
      if (this.trace.steps > STEPS_MAX) this.record(new SimulationFailure(`${what}: not finished after ${STEPS_MAX} steps`));
      if (this.nowMs > endMs) this.record(new SimulationFailure(`${what}: not finished after ${limitMs} ms`));
    }
  }
}
