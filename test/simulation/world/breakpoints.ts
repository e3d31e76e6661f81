/**
 * Breakpoints let crashes and pauses happen in the middle of an operation, not only between requests. A process passes a point
 * when it sends a call, when the call takes effect, and when the response arrives. An armed breakpoint fires after a given
 * number of points.
 */
import type { SimProcess } from "./process.ts";
import type { Trace } from "./trace.ts";

/** The phases of a backend call: as it leaves the process, after its effect, and before its response. */
export type CallPhase = "request" | "effect" | "response";

interface Breakpoint {
  readonly process: SimProcess;
  pointsLeft: number;
  readonly act: (where: string) => void;
}

export class Breakpoints {
  readonly #armed: Breakpoint[] = [];

  constructor(private readonly trace: Trace) {}

  /** Calls `act` after the process has passed `points` more points. Returns a function that disarms the breakpoint. */
  arm(process: SimProcess, points: number, act: (where: string) => void): () => void {
    const breakpoint: Breakpoint = { process, pointsLeft: points, act };
    this.#armed.push(breakpoint);
    return () => this.#remove(breakpoint);
  }

  /** Records that a process passes a point. Returns true if the process is now dead, in which case the caller must stop. */
  pass(process: SimProcess, call: string, phase: CallPhase): boolean {
    // Fast path: usually no breakpoint is armed.
    if (this.#armed.length === 0) return process.isDead;
    for (const breakpoint of [...this.#armed]) {
      if (breakpoint.process !== process) continue;
      breakpoint.pointsLeft -= 1;
      if (breakpoint.pointsLeft > 0) continue;
      this.#remove(breakpoint);
      const where = `${call} ${phase}`;
      this.trace.note(`${process.name} breaks at ${where}`);
      breakpoint.act(where);
    }
    return process.isDead;
  }

  #remove(breakpoint: Breakpoint): void {
    const at = this.#armed.indexOf(breakpoint);
    if (at >= 0) this.#armed.splice(at, 1);
  }
}
