/**
 * Takes the place of a queue's one sender in a Cloudflare Worker. The runtime cancels a request's I/O when that request ends, so a send
 * must not wait in a sender that another request drives. The sends of one `Burst`, which are started together, share a sender, and so
 * their batches and their order. Nothing else uses that sender until it is idle again.
 */
import { Burst } from "../../core/async/burst.ts";
import type { Transport } from "../../http/transport.ts";
import type { QueueRoutes } from "../core/routes.ts";
import { type MessageNeeds, type MessageSender, QueueSender, randomProducerNumber } from "./sender.ts";

/** A sender whose request was cancelled never becomes idle, so the least recently used ones are forgotten. */
const SENDERS_MAX = 256;

export class SenderPool implements MessageSender {
  readonly #burst = new Burst(() => this.#take());
  /** The least recently used comes first. */
  readonly #senders = new Set<QueueSender>();
  #numbers: { last: number; readonly step: number } | null = null;

  constructor(
    private readonly transport: Transport,
    private readonly routes: QueueRoutes,
  ) {}

  get isIdle(): boolean {
    return [...this.#senders].every(({ isIdle }) => isIdle);
  }

  forgetSource(): void {
    for (const sender of this.#senders) sender.forgetSource();
  }

  send(bytes: Uint8Array, key: Uint8Array | null, signal: AbortSignal | undefined, needs?: MessageNeeds): Promise<string> {
    return this.#burst.join().send(bytes, key, signal, needs);
  }

  requireFair(signal: AbortSignal | undefined): Promise<void> {
    return this.#burst.join().requireFair(signal);
  }

  #take(): QueueSender {
    const senders = [...this.#senders];
    const sender =
      senders.findLast(({ isIdle }) => isIdle) ?? new QueueSender(this.transport, this.routes, () => this.#nextProducerNumber());
    this.#senders.delete(sender);
    this.#senders.add(sender);
    if (this.#senders.size > SENDERS_MAX && senders[0] !== undefined) this.#senders.delete(senders[0]);
    return sender;
  }

  /**
   * Chooses the producer id of a new sender. One whose id is taken needs an extra request to find another, so the pool goes through the ids
   * in fixed steps. Their number is a power of two, so an odd step visits all before it repeats one. The step is random, so that two copies
   * of a Worker that collide at one id do not collide at the next too.
   */
  #nextProducerNumber(): number {
    this.#numbers ??= { last: randomProducerNumber(this.transport), step: 2 * randomProducerNumber(this.transport) + 1 };
    this.#numbers.last += this.#numbers.step;
    return this.#numbers.last;
  }
}
