/**
 * Remembers the ids of receives whose responses never arrived, until each of their queues has been told. The queue then releases the jobs
 * that it has leased to such a request, and does not count their attempts. This file does no I/O.
 */
import { QUEUE_LOST_REQUESTS_MAX } from "../../../wire/queue-settings.ts";

interface LostRequest {
  readonly id: string;
  /** True once a request to many queues has named it, and could not reach them all. */
  hasFailed: boolean;
}

export class LostRequests {
  /** Oldest first. A list is never empty. */
  readonly #byQueue = new Map<string, LostRequest[]>();

  get isEmpty(): boolean {
    return this.#byQueue.size === 0;
  }

  has(queue: string): boolean {
    return this.#byQueue.has(queue);
  }

  add(id: string, queues: readonly string[]): void {
    const request = { id, hasFailed: false };
    for (const queue of queues) {
      const requests = this.#byQueue.get(queue) ?? [];
      // The requests in the middle of a long outage are the least likely to have reached the queue.
      if (requests.length >= QUEUE_LOST_REQUESTS_MAX) requests.splice(QUEUE_LOST_REQUESTS_MAX / 2, 1);
      requests.push(request);
      this.#byQueue.set(queue, requests);
    }
  }

  /** Returns as many of these queues' ids as one request can name. */
  idsOf(queues: readonly string[], { withFailed }: { readonly withFailed: boolean }): string[] {
    if (this.isEmpty) return [];
    const ids = new Set<string>();
    for (const queue of queues) {
      for (const { id, hasFailed } of this.#byQueue.get(queue) ?? []) if (withFailed || !hasFailed) ids.add(id);
    }
    return [...ids].slice(0, QUEUE_LOST_REQUESTS_MAX);
  }

  /** Call it after a request to `queues` has named `ids`. Those that its response lists in `failed` are kept. */
  noteNamed(queues: readonly string[], ids: readonly string[], failed: readonly string[] = []): void {
    const named = new Set(ids);
    const kept = new Set(failed);
    for (const queue of queues) {
      const left = (this.#byQueue.get(queue) ?? []).filter(({ id }) => !named.has(id) || kept.has(id));
      for (const request of left) request.hasFailed ||= kept.has(request.id);
      if (left.length > 0) this.#byQueue.set(queue, left);
      else this.#byQueue.delete(queue);
    }
  }
}
