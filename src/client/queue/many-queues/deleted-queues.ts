/**
 * Remembers which of a worker's queues have been deleted, so that it can serve the others. A queue counts as deleted only if the worker has
 * found it before. Otherwise its name is probably wrong, and the error ends the worker. It does no I/O.
 */
import { isStreamError, StreamError } from "../../core/errors/stream-error.ts";
import { labelOfQueues } from "./unreachable-queues.ts";

export interface DeletionListener {
  /** Gets an error that names the queues which have just been found to be deleted. */
  readonly onDeleted: (error: StreamError) => void;
  /** Is called instead if those were the worker's last queues. */
  readonly onNoneLeft: (error: StreamError) => void;
}

export class DeletedQueues {
  listener: DeletionListener | null = null;
  readonly #found = new Set<string>();
  readonly #deleted = new Set<string>();

  constructor(private readonly queueCount: number) {}

  has(queue: string): boolean {
    return this.#deleted.has(queue);
  }

  among(queues: readonly string[]): string[] {
    return this.#deleted.size === 0 ? [] : queues.filter((queue) => this.#deleted.has(queue));
  }

  wereAllFound(queues: readonly string[]): boolean {
    return queues.every((queue) => this.#found.has(queue));
  }

  /** Whether a request to these queues has failed because one of them has been deleted. */
  explains(error: unknown, queues: readonly string[]): boolean {
    return isMissingQueue(error) && this.wereAllFound(queues);
  }

  /**
   * Notes that `missing` are those of `queues` that do not exist. `known` are those that counted as deleted when the request was sent. Only
   * a difference between the two is news, because a slow response may be older than a later deletion or creation.
   */
  noteResponse(queues: readonly string[], known: readonly string[], missing: readonly string[]): void {
    if (this.#found.size < this.queueCount) for (const queue of queues) this.#found.add(queue);
    const before = new Set(known);
    const now = new Set(missing);
    for (const queue of known) if (!now.has(queue)) this.#deleted.delete(queue);
    const added = missing.filter((queue) => !before.has(queue) && !this.#deleted.has(queue));
    if (added.length === 0) return;
    for (const queue of added) this.#deleted.add(queue);
    const label = labelOfQueues(added.map((queue) => JSON.stringify(queue)));
    if (this.#deleted.size === this.queueCount) this.listener?.onNoneLeft(missingQueue(`cannot find ${label}, and no other queue is left`));
    else this.listener?.onDeleted(missingQueue(`cannot find ${label}; a deleted queue is skipped until it is created again`));
  }

  /** Makes a request to one queue. Returns null if that queue has been deleted. */
  async unlessDeleted<Result>(queue: string, request: () => Promise<Result>): Promise<Result | null> {
    const known = this.among([queue]);
    let result: Result | null = null;
    try {
      result = await request();
    } catch (error) {
      if (!this.explains(error, [queue])) throw error;
    }
    this.noteResponse([queue], known, result === null ? [queue] : []);
    return result;
  }
}

export function isMissingQueue(error: unknown): boolean {
  return isStreamError(error, "not_found") && error.facts.subcode === "no_queue";
}

function missingQueue(message: string): StreamError {
  return new StreamError("not_found", message, { facts: { subcode: "no_queue" } });
}
