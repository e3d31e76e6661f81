/** Decides when to report a queue that cannot be reached. No request fails for it while the worker's other queues have jobs. Pure. */
import { StreamError } from "../../core/errors/stream-error.ts";

/** A queue that moves to another node is back within this time. */
const QUIET_MS = 2000;
const NAMES_MAX = 5;

interface Outage {
  readonly sinceMs: number;
  isReported: boolean;
}

export class UnreachableQueues {
  #outages = new Map<string, Outage>();

  /** Takes the queues that a request for jobs has passed over. Returns an error once for each outage that lasts, and otherwise null. */
  note(queues: readonly string[], nowMs: number): StreamError | null {
    if (queues.length === 0 && this.#outages.size === 0) return null;
    this.#outages = new Map(queues.map((queue) => [queue, this.#outages.get(queue) ?? { sinceMs: nowMs, isReported: false }]));
    const names: string[] = [];
    for (const [queue, outage] of this.#outages) {
      if (outage.isReported || nowMs - outage.sinceMs < QUIET_MS) continue;
      outage.isReported = true;
      names.push(JSON.stringify(queue));
    }
    if (names.length === 0) return null;
    const others = names.length > NAMES_MAX ? ` and ${names.length - NAMES_MAX} more` : "";
    const problem = `cannot reach ${names.slice(0, NAMES_MAX).join(", ")}${others}, so only the other queues are served`;
    return new StreamError("unavailable", `${problem}; "pico queue describe" shows the cause`, { isRetryable: true });
  }
}
