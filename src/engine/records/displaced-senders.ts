/**
 * Keeps the last append of each queue sender whose producer id belongs to a higher epoch, so that its retry is still recognized.
 *
 * The senders of queues share a small pool of producer ids, because a stream remembers each id for days. So two epochs of such an id are
 * unrelated senders, and not two runs of one program. The highest epoch is in the stream's table of producers, as for any other id. The
 * others are *displaced*, and are kept here for a short time.
 */
import { DISPLACED_SENDER_MS, DISPLACED_SENDERS_MAX } from "../../domain/limits.ts";
import type { DisplacedSender, ProducerStamp } from "./tail-state.ts";

type SenderName = Pick<ProducerStamp, "producerId" | "producerEpoch">;

export function senderKeyOf({ producerId, producerEpoch }: SenderName): string {
  return `${producerEpoch} ${producerId}`;
}

export class DisplacedSenders {
  /** Least recently used first. */
  readonly #byKey = new Map<string, DisplacedSender>();

  /** `senders` must be in the order of their last use. */
  constructor(senders: readonly DisplacedSender[] = []) {
    for (const sender of senders) this.add(sender);
  }

  get size(): number {
    return this.#byKey.size;
  }

  get(name: SenderName): DisplacedSender | undefined {
    return this.#byKey.get(senderKeyOf(name));
  }

  list(): DisplacedSender[] {
    return [...this.#byKey.values()];
  }

  /** Adds or replaces a sender, as the most recently used one. */
  add(sender: DisplacedSender): void {
    const key = senderKeyOf(sender);
    this.#byKey.delete(key);
    this.#byKey.set(key, sender);
  }

  /** Forgets the senders whose time is over, and the oldest ones beyond the limit. */
  prune(nowMs: number): void {
    for (const [key, { lastUsedMs }] of this.#byKey) {
      if (this.#byKey.size <= DISPLACED_SENDERS_MAX && nowMs - lastUsedMs < DISPLACED_SENDER_MS) return;
      this.#byKey.delete(key);
    }
  }
}
