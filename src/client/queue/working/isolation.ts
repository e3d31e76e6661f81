/**
 * Runs a message that is marked `alone` with no other handler beside it.
 *
 * The server marks a job's last attempt so if its previous lease expired, which suggests that the process crashed. Any job in that process
 * may have caused the crash. Running them alone keeps the harmless ones from becoming dead letters along with the cause.
 *
 * Such a message *pauses* the worker, which then receives nothing until its handlers have ended. An idle worker runs the message, and a
 * busy one releases it. Each pause is bounded, so that a hung handler cannot stop all work.
 */
import type { ClientClock, ClientTimer } from "../../core/environment.ts";
import type { QueueMessage } from "../core/message.ts";

const PAUSE_MS_MAX = 30_000;

export class Isolation {
  #pause: ClientTimer | null = null;
  /** The messages whose handlers are running. A handler that outlasts a whole pause counts as hung, and is left out from then on. */
  readonly #running = new Set<QueueMessage>();

  constructor(
    private readonly clock: ClientClock,
    private readonly onResume: () => void,
  ) {}

  get isPaused(): boolean {
    return this.#pause !== null;
  }

  /** Returns whether the message may run now. If so, call `leave` after its handler. If not, release the message. */
  enter(message: QueueMessage): boolean {
    if (this.isPaused) return false;
    if (message.isAlone) {
      this.#pause = this.clock.schedule(PAUSE_MS_MAX, () => this.#resume());
      if (this.#running.size > 0) return false;
    }
    this.#running.add(message);
    return true;
  }

  leave(message: QueueMessage): void {
    this.#running.delete(message);
    if (this.isPaused && this.#running.size === 0) this.#resume();
  }

  #resume(): void {
    this.#pause?.cancel();
    this.#pause = null;
    this.#running.clear();
    this.onResume();
  }
}
