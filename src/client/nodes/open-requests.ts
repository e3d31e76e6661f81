/** The requests that are waiting for a node. A frozen node neither responds nor closes its connections, so they are looked at regularly. */
import type { Deadline } from "../core/async/deadline.ts";
import type { ClientClock, ClientTimer } from "../core/environment.ts";

const INSPECTION_INTERVAL_MS = 250;

export interface OpenRequest {
  readonly address: string;
  readonly deadline: Deadline;
  /** True if it does no harm when the node wakes up and serves it after its retry. */
  readonly mayArriveLate: boolean;
  readonly sinceMs: number;
  /** The version of the list of nodes at that time. */
  readonly version: string;
}

export class OpenRequests {
  readonly #clock: ClientClock;
  readonly #inspect: (request: OpenRequest) => void;
  readonly #requests = new Set<OpenRequest>();
  #timer: ClientTimer | undefined;

  constructor(clock: ClientClock, inspect: (request: OpenRequest) => void) {
    this.#clock = clock;
    this.#inspect = inspect;
  }

  /** Returns the function that removes the request. */
  add(request: OpenRequest): () => void {
    if (this.#requests.size === 0) this.#schedule();
    this.#requests.add(request);
    return () => {
      this.#requests.delete(request);
      // The timer would keep the program from exiting.
      if (this.#requests.size === 0) this.#timer?.cancel();
    };
  }

  /** Makes the matching requests time out now. */
  giveUp(matches: (request: OpenRequest) => boolean): void {
    for (const request of this.#requests) if (matches(request)) request.deadline.expire();
  }

  #schedule(): void {
    this.#timer = this.#clock.schedule(INSPECTION_INTERVAL_MS, () => {
      this.#schedule();
      for (const request of this.#requests) this.#inspect(request);
    });
  }
}
