/**
 * Simulated time, as a queue of events. One event runs at a time, and all promise continuations that it causes run before the
 * next event, so the seed fully determines the sequence of steps.
 *
 * `drainMicrotasks` from `bun:jsc` runs the continuations on the same call stack. A whole run is therefore synchronous, and no
 * real I/O or timer can run between two events.
 *
 * Events that are due at the same time run in random order, not in the order of scheduling.
 */
import { drainMicrotasks } from "bun:jsc";
import type { Prng } from "./prng.ts";
import type { Trace } from "./trace.ts";

export interface SimEvent {
  cancel(): void;
}

interface QueuedEvent extends SimEvent {
  readonly atMs: number;
  readonly rank: number;
  readonly label: string;
  run: (() => void) | null;
}

export class Scheduler {
  /** When a paused process last resumed. */
  lastResumeMs = Number.NEGATIVE_INFINITY;
  /** While true, the timers of all processes fire up to seconds late, as on a machine in power-saving mode. See `SimClock`. */
  isDozing = false;
  readonly #heap: QueuedEvent[] = [];
  #nowMs = 0;

  constructor(
    private readonly prng: Prng,
    private readonly trace: Trace,
  ) {}

  /** "True time": milliseconds since the start of the run, without drift or clock steps. Nodes cannot read it. */
  get nowMs(): number {
    return this.#nowMs;
  }

  /** Runs `run` once, `delayMs` of true time from now. */
  schedule(delayMs: number, label: string, run: () => void): SimEvent {
    const event: QueuedEvent = { atMs: this.#nowMs + Math.max(0, delayMs), rank: this.prng.next() | 0, label, run, cancel };
    this.#push(event);
    return event;
  }

  /** Resolves after `delayMs` of true time; for actors, which have no clock of their own. */
  sleep(delayMs: number, label: string): Promise<void> {
    return new Promise((resolve) => {
      this.schedule(delayMs, label, resolve);
    });
  }

  /** Runs the next event and its continuations. Returns false if the queue is empty. */
  step(): boolean {
    for (;;) {
      const event = this.#pop();
      if (event === null) return false;
      const run = event.run;
      if (run === null) continue;
      this.#nowMs = event.atMs;
      this.trace.step(event);
      run();
      drainMicrotasks();
      return true;
    }
  }

  #push(event: QueuedEvent): void {
    const heap = this.#heap;
    let at = heap.length;
    heap.push(event);
    while (at > 0) {
      const above = (at - 1) >> 1;
      const parent = heap[above];
      if (parent === undefined || !isBefore(event, parent)) break;
      heap[at] = parent;
      at = above;
    }
    heap[at] = event;
  }

  #pop(): QueuedEvent | null {
    const heap = this.#heap;
    const first = heap[0];
    const last = heap.pop();
    if (first === undefined || last === undefined) return null;
    if (heap.length === 0) return first;
    let at = 0;
    for (;;) {
      let below = at * 2 + 1;
      let child = heap[below];
      if (child === undefined) break;
      const right = heap[below + 1];
      if (right !== undefined && isBefore(right, child)) {
        below += 1;
        child = right;
      }
      if (!isBefore(child, last)) break;
      heap[at] = child;
      at = below;
    }
    heap[at] = last;
    return first;
  }
}

function cancel(this: QueuedEvent): void {
  this.run = null;
}

function isBefore(left: QueuedEvent, right: QueuedEvent): boolean {
  return left.atMs < right.atMs || (left.atMs === right.atMs && left.rank < right.rank);
}
