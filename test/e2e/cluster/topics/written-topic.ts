/** A topic that a test writes step by step, as one producer, and then checks against everything that was acknowledged. */
import { type KeyedRecord, Ledger } from "./ledger.ts";
import { producerHeaders, TopicRequests } from "./topic-requests.ts";

/** Enough for every batch to reach each of a few segments. */
const KEYS = 64;

export class WrittenTopic extends TopicRequests {
  readonly ledger = new Ledger();
  #last: { readonly records: readonly KeyedRecord[]; readonly seq: number } = { records: [], seq: -1 };

  /** Returns the next record of every key. */
  nextBatch(): KeyedRecord[] {
    return Array.from({ length: KEYS }, (_, key) => this.ledger.next(`key-${key}`));
  }

  async write(): Promise<void> {
    this.#last = { records: this.nextBatch(), seq: this.#last.seq + 1 };
    await this.retryLastWrite();
    this.ledger.acknowledge(this.#last.records);
  }

  async retryLastWrite(headers: Readonly<Record<string, string>> = {}): Promise<void> {
    await this.append(this.#last.records, { ...producerHeaders("writer", this.#last.seq), ...headers });
  }

  /** Writes to a topic of one segment while it is split twice and merged once, which leaves the segments 3 and 5. */
  async writeWithReshapes(): Promise<void> {
    for (const reshape of [{ split: 0 }, { split: 1 }, { merge: [4, 2] }] as const) {
      await this.write();
      await this.reshape(reshape);
    }
    await this.write();
  }

  async activeIds(): Promise<number[]> {
    return (await this.layout()).segments.map(({ id }) => id);
  }
}
