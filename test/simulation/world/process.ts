/**
 * A simulated server process. Every input (a timer, a backend response, a client request) passes through `deliver`, which runs
 * it immediately, defers it while the process is paused, or drops it if the process is dead. Killing a process therefore just
 * abandons its objects: nothing that they still do is visible outside.
 */
import type { Scheduler } from "./scheduler.ts";

/** `kill` ends only the process. `power_loss` also loses unsynced writes. */
export type DeathKind = "kill" | "power_loss";

export class SimProcess {
  #state: "running" | "paused" | "dead" = "running";
  #parked: (() => void)[] = [];
  readonly #onDeath = new Set<(kind: DeathKind) => void>();

  constructor(
    /** For example `node 1, life 3`. The name also seeds the process's randomness, so changing it changes every run. */
    readonly name: string,
    private readonly scheduler: Scheduler,
  ) {}

  get isDead(): boolean {
    return this.#state === "dead";
  }

  get isPaused(): boolean {
    return this.#state === "paused";
  }

  deliver(run: () => void): void {
    if (this.#state === "running") run();
    else if (this.#state === "paused") this.#parked.push(run);
  }

  /** Like SIGSTOP: time passes, but nothing runs. */
  pause(): void {
    if (this.#state === "running") this.#state = "paused";
  }

  /** Like SIGCONT: the deferred inputs are delivered in random order. */
  resume(): void {
    if (this.#state !== "paused") return;
    this.#state = "running";
    this.scheduler.lastResumeMs = this.scheduler.nowMs;
    const parked = this.#parked;
    this.#parked = [];
    for (const run of parked) this.scheduler.schedule(0, `${this.name} wakes`, () => this.deliver(run));
  }

  die(kind: DeathKind): void {
    if (this.#state === "dead") return;
    this.#state = "dead";
    this.#parked = [];
    for (const listener of this.#onDeath) listener(kind);
    this.#onDeath.clear();
  }

  /** Returns a function that unsubscribes. */
  onDeath(listener: (kind: DeathKind) => void): () => void {
    this.#onDeath.add(listener);
    return () => this.#onDeath.delete(listener);
  }
}
