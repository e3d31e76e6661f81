/**
 * The requests that wait for room in the upload backlog. They go on in order, one in each turn of the event loop. Together they would take
 * much memory at once, and most would find the backlog full again.
 */
import type { Clock } from "../../lib/clock.ts";
import type { Backlog } from "./backlog.ts";

/** An upload to a healthy store takes less than this. */
export const BACKLOG_WAIT_MS = 2000;

export class BacklogWaiters {
  /** The functions that end the waits, oldest first. */
  readonly #waiting = new Set<() => void>();

  constructor(
    private readonly clock: Clock,
    private readonly backlog: Pick<Backlog, "isFull">,
  ) {}

  /** Resolves within `BACKLOG_WAIT_MS`. Returns null if there is no need to wait. */
  wait(): Promise<void> | null {
    if (!this.backlog.isFull && this.#waiting.size === 0) return null;
    return new Promise((resolve) => {
      const end = (): void => {
        timer.cancel();
        this.#waiting.delete(end);
        resolve();
      };
      const timer = this.clock.schedule(BACKLOG_WAIT_MS, end);
      this.#waiting.add(end);
    });
  }

  /** Call it when the backlog has shrunk. */
  wake(): void {
    const [endOldest] = this.#waiting;
    if (endOldest === undefined || this.backlog.isFull) return;
    endOldest();
    this.clock.soon(() => this.wake());
  }
}
