/**
 * Keeps the last append of each queue sender whose producer id another sender has used since, so that its retry is still recognized.
 *
 * The senders of queues share a small pool of producer ids, because a stream remembers each id for days. So two epochs of such an id are
 * unrelated senders, and not two runs of one program. The one that appended last is in the stream's table of producers. The others are
 * *displaced*, and are kept here for a short time.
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
  #evictedCount = 0;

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

  delete(name: SenderName): void {
    this.#byKey.delete(senderKeyOf(name));
  }

  /** Forgets the senders whose time is over, and evicts the oldest ones beyond the limit. */
  prune(nowMs: number): void {
    for (const [key, { lastUsedMs }] of this.#byKey) {
      const isEarly = nowMs - lastUsedMs < DISPLACED_SENDER_MS;
      if (isEarly && this.#byKey.size <= DISPLACED_SENDERS_MAX) return;
      if (isEarly) this.#evictedCount += 1;
      this.#byKey.delete(key);
    }
  }

  /** Returns how many senders were evicted before their time since the last call. */
  takeEvictedCount(): number {
    const count = this.#evictedCount;
    this.#evictedCount = 0;
    return count;
  }
}
