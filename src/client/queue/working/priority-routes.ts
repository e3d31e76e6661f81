/**
 * Makes several queues look like one to a worker. A receive takes messages from the first queue that has any. If none has, it waits at
 * all of them, and the first response ends the other waits.
 */
import { isStreamError } from "../../core/errors/stream-error.ts";
import type { QueueMessage } from "../core/message.ts";
import type { QueueRoutes, QueueStatus, Received, ReceiveRequest, SettleRequest } from "../core/routes.ts";

const receiptOf = (item: string | { readonly receipt: string }): string => (typeof item === "string" ? item : item.receipt);

export class PriorityRoutes {
  /** The queue that issued each unsettled receipt. */
  readonly #byReceipt = new Map<string, QueueRoutes>();

  constructor(private readonly queues: readonly [QueueRoutes, ...QueueRoutes[]]) {}

  routesOf({ receipt }: QueueMessage): QueueRoutes {
    return this.#byReceipt.get(receipt) ?? this.queues[0];
  }

  /** Returns the status of a queue that is not empty, if there is one. */
  async describe(signal: AbortSignal): Promise<QueueStatus> {
    const statuses = await Promise.all(this.queues.map((queue) => queue.describe(signal)));
    return statuses.reduce((found, status) => (status.ready + status.leased + status.delayed > 0 ? status : found));
  }

  /** Sends each outcome to the queue that issued its receipt, and `interrupt` to all queues. Returns the stale receipts. */
  async settle(request: SettleRequest): Promise<readonly string[]> {
    const staleByQueue = await Promise.all(this.queues.map((queue) => this.#settleAt(queue, request)));
    return staleByQueue.flat();
  }

  async #settleAt(queue: QueueRoutes, { interrupt, ...lists }: SettleRequest): Promise<readonly string[]> {
    // This is not awaited, because an unreachable queue must not hold up the outcomes of the others. Its long poll fails by itself.
    if (interrupt !== undefined) queue.settle({ interrupt }).catch(() => {});

    const isOwn = (item: Parameters<typeof receiptOf>[0]) => this.#byReceipt.get(receiptOf(item)) === queue;
    const ownLists = Object.entries(lists).map(([name, items]) => [name, [...items].filter(isOwn)] as const);
    if (ownLists.every(([, items]) => items.length === 0)) return [];

    const stale = await queue.settle(Object.fromEntries(ownLists));
    for (const [name, items] of ownLists) {
      if (name === "extend") continue;
      for (const item of items) this.#byReceipt.delete(receiptOf(item));
    }
    return stale;
  }

  async receive({ max = 1, waitMs, leaseMs, receiverId = "", ...outcomes }: ReceiveRequest, signal?: AbortSignal): Promise<Received> {
    const stale = await this.settle(outcomes);
    const failures: unknown[] = [];
    const receiveFrom = async (queue: QueueRoutes, wait = {}): Promise<readonly QueueMessage[]> => {
      const received = await queue.receive({ max, leaseMs, waitMs: 0, ...wait }, signal).catch((error) => void failures.push(error));
      for (const { receipt } of received?.messages ?? []) this.#byReceipt.set(receipt, queue);
      return received?.messages ?? [];
    };
    for (const queue of this.queues) {
      const messages = await receiveFrom(queue);
      if (messages.length > 0) return { messages, stale };
      // The other queues are served while one is unavailable, but a wrong name or token must not go unnoticed.
      if (isStreamError(failures.at(-1), "not_found") || isStreamError(failures.at(-1), "permission_denied")) throw failures.at(-1);
    }
    const waits = waitMs === 0 || failures.length > 0 ? [] : this.queues.map((queue) => receiveFrom(queue, { waitMs, receiverId }));
    if (waits.length > 0) await Promise.race(waits).then(() => this.settle({ interrupt: receiverId }));
    const messages = (await Promise.all(waits)).flat();
    if (messages.length === 0 && failures.length > 0) throw failures[0];
    // Several queues may have responded together, with more than `max` messages in all. Release the surplus. If that fails, those messages
    // are delivered again when their leases expire.
    await this.settle({ release: messages.splice(max).map(receiptOf) }).catch(() => {});
    return { messages, stale };
  }
}
