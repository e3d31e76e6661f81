import type { ClientClock, ClientTimer } from "../core/environment.ts";

/** A timeout that is restarted for each token. A restart only moves the deadline, which costs less than a new timer. */
export class IdleTimer {
  #timer: ClientTimer | null = null;
  #dueAtMs = 0;

  constructor(
    private readonly clock: ClientClock,
    private readonly idleMs: number,
    private readonly onIdle: () => void,
  ) {}

  /** Calls `onIdle` once after `idleMs`, unless the timer is restarted or cancelled before. */
  restart(): void {
    this.#dueAtMs = this.clock.monotonicMs() + this.idleMs;
    if (this.#timer === null) this.#schedule(this.idleMs);
  }

  cancel(): void {
    this.#timer?.cancel();
    this.#timer = null;
  }

  #schedule(delayMs: number): void {
    const scheduledForMs = this.#dueAtMs;
    this.#timer = this.clock.schedule(delayMs, () => {
      this.#timer = null;
      if (this.#dueAtMs === scheduledForMs) this.onIdle();
      else this.#schedule(Math.max(0, this.#dueAtMs - this.clock.monotonicMs()));
    });
  }
}
