/** Checks the records that one reader receives, from a topic's start, against the ledger. Throws at the first contradiction. */
import type { KeyedRecord, Ledger } from "./ledger.ts";

export class ReadCheck {
  count = 0;
  /** Per key, the first number that has not been read. */
  readonly #next = new Map<string, number>();
  /** The records that arrived before an earlier one of their key. */
  readonly #early = new Set<string>();

  /** `isOrdered` is false for a topic that gains partitions, because that remaps its keys. */
  constructor(
    private readonly ledger: Ledger,
    private readonly isOrdered = true,
  ) {}

  accept(records: Iterable<KeyedRecord>): void {
    for (const { key, body } of records) {
      const number = Number(body);
      let next = this.#next.get(key) ?? 0;
      if (!(number < this.ledger.sentCountOf(key))) throw new Error(`record ${body} of key ${key} was never written`);
      if (number < next || this.#early.has(`${key} ${number}`)) throw new Error(`record ${number} of key ${key} was read twice`);
      if (number > next && this.isOrdered) throw new Error(`record ${number} of key ${key} was read before record ${next}`);
      this.#early.add(`${key} ${number}`);
      while (this.#early.delete(`${key} ${next}`)) next += 1;
      this.#next.set(key, next);
      this.count += 1;
    }
  }

  /** Throws unless every record of this snapshot of the ledger has been read. */
  requireAll(acknowledged: ReadonlyMap<string, number>): void {
    for (const [key, count] of acknowledged) {
      const next = this.#next.get(key) ?? 0;
      if (next < count) throw new Error(`the read is up to date without record ${next} of key ${key}, which was acknowledged before`);
    }
  }
}
