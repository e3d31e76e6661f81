/**
 * Receives and settles jobs for a worker of many queues, with a separate request to each queue. For receiving, this is only the fallback if
 * the server or a proxy refuses `POST /_sys/receive`, because every empty queue then costs a request and a connection.
 */
import { isStreamError } from "../../core/errors/stream-error.ts";
import type { QueueSettlement, Received, ReceiveRequest } from "../core/lease-types.ts";
import type { QueueMessage } from "../core/message.ts";
import type { QueueRoutes } from "../core/routes.ts";
import { partOf, receiptOf, receiptsOf } from "../core/settlements.ts";
import type { DeletedQueues } from "./deleted-queues.ts";
import type { LeasedJobs } from "./leased-jobs.ts";

export class PerQueueRequests {
  /** The `receiverId` of the long poll that is open at the queues now. A worker has one poll at a time. */
  #waitingId: string | null = null;
  /** The `receiverId` of the last poll that was interrupted. */
  #interruptedId: string | null = null;

  constructor(
    private readonly queues: readonly QueueRoutes[],
    private readonly leased: LeasedJobs,
    private readonly deleted: DeletedQueues,
    private readonly isFair: boolean,
  ) {}

  /** Sends each outcome to the queue that issued its receipt. Returns the stale receipts, which include those of deleted queues. */
  async settle(outcomes: QueueSettlement, signal?: AbortSignal): Promise<readonly string[]> {
    const settleAt = async (queue: QueueRoutes): Promise<readonly string[]> => {
      const own = partOf(outcomes, (receipt) => this.leased.queueOfReceipt(receipt) === queue);
      const stale = (await this.deleted.unlessDeleted(queue.queue, () => queue.settle(own, signal))) ?? receiptsOf(own);
      this.leased.remove(own);
      return stale;
    };
    const queues = new Set(receiptsOf(outcomes).flatMap((receipt) => this.leased.queueOfReceipt(receipt) ?? []));
    return (await Promise.all(Array.from(queues, settleAt))).flat();
  }

  /** Ends the long poll with this id at all queues. If it has not begun to wait yet, it will not do so. */
  interrupt(receiverId: string): void {
    this.#interruptedId = receiverId;
    if (this.#waitingId !== receiverId) return;
    this.#waitingId = null;
    // This is not awaited, because an unreachable queue must not hold up the outcomes of the others. Its long poll fails by itself.
    for (const queue of this.queues) queue.settle({ interrupt: receiverId }).catch(() => {});
  }

  /**
   * Settles the outcomes, and then returns jobs from the first queue that has any. If none has, it opens a long poll at every queue, and
   * the first response ends the other polls. The jobs of those polls are not returned. They go to `take` as soon as they arrive, and may be
   * more than the request asks for.
   *
   * A result travels with the receive from its own queue. If an earlier queue has jobs, it is not sent, and its job is not finished.
   */
  async receive(
    { max = 1, waitMs, leaseMs, receiverId = "", results = [], ...outcomes }: ReceiveRequest,
    signal: AbortSignal | undefined,
    take: (jobs: readonly QueueMessage[]) => Promise<void>,
  ): Promise<Received> {
    const stale = await this.settle(outcomes, signal);
    if (max === 0) return { messages: [], stale };
    const failures: unknown[] = [];
    const unreachable: string[] = [];
    const finished: string[] = [];
    const failed: string[] = [];
    const receiveFrom = async (queue: QueueRoutes, changes: Partial<ReceiveRequest>): Promise<readonly QueueMessage[]> => {
      const receive = (): Promise<Received> => queue.receive({ max, leaseMs, waitMs: 0, ...changes }, signal);
      const received = await this.deleted.unlessDeleted(queue.queue, receive).catch((error) => void failures.push(error));
      if (received === undefined) {
        unreachable.push(queue.queue);
        failed.push(...(changes.results ?? []).map(receiptOf));
      }
      finished.push(...(received?.finished ?? []));
      this.leased.remove({ ack: received?.finished ?? [] });
      const messages = received?.messages ?? [];
      for (const job of messages) this.leased.add(job.receipt, queue);
      if (messages.length > 0) this.leased.noteServed(new Set([queue]));
      return messages;
    };
    const queues = this.#inOrder();
    for (const [at, queue] of queues.entries()) {
      // A fair worker leaves slots for the queues that it has not asked yet.
      const share = this.isFair ? Math.ceil(max / (queues.length - at)) : max;
      const own = results.filter(({ receipt }) => this.leased.queueOfReceipt(receipt) === queue);
      const messages = await receiveFrom(queue, { max: share, ...(own.length > 0 && { results: own }) });
      if (messages.length > 0) return { messages, stale, finished, failed, unreachable };
      // The other queues are served while one is unavailable, but a wrong name or token must not go unnoticed.
      if (isStreamError(failures.at(-1), "not_found") || isStreamError(failures.at(-1), "permission_denied")) throw failures.at(-1);
    }
    const mayWait = waitMs > 0 && failures.length === 0 && this.#interruptedId !== receiverId;
    let hasJobs = false;
    const waitAt = async (queue: QueueRoutes): Promise<void> => {
      const messages = await receiveFrom(queue, { waitMs, receiverId });
      this.interrupt(receiverId);
      if (messages.length === 0) return;
      hasJobs = true;
      await take(messages);
    };
    if (mayWait) {
      this.#waitingId = receiverId;
      await Promise.all(queues.filter(({ queue }) => !this.deleted.has(queue)).map(waitAt));
    }
    if (!hasJobs && failures.length > 0) throw failures[0];
    return { messages: [], stale, finished };
  }

  /** Returns the queues in the order in which to ask them. A fair worker starts with the one that has the fewest running jobs. */
  #inOrder(): readonly QueueRoutes[] {
    if (!this.isFair) return this.queues;
    return [...this.leased.runningCounts].sort(([, left], [, right]) => left - right).map(([queue]) => queue);
  }
}
