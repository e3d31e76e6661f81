/**
 * Gives a message that is marked `alone` the worker to itself, because it or a neighbour may crash the process. A busy worker gives the
 * message back, and receives no more until its handlers have ended. Each pause is bounded, so that a hung handler cannot stop all work.
 */
import type { ClientClock, ClientTimer } from "../../core/environment.ts";
import type { QueueMessage } from "../core/message.ts";

const PAUSE_MS_MAX = 30_000;

export class Isolation {
  #pause: ClientTimer | null = null;
  /** The running handlers, without those that have outlasted a pause. */
  readonly #running = new Set<QueueMessage>();

  constructor(
    private readonly clock: ClientClock,
    private readonly onResume: () => void,
  ) {}

  get isPaused(): boolean {
    return this.#pause !== null;
  }

  /** Returns false if the message must be released instead. Otherwise call `leave` after its handler. */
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
