/** Tracks what was written to a topic. Each key has one writer and its record *n* has the body *n*, so counts describe everything. */

export interface KeyedRecord {
  readonly key: string;
  readonly body: string;
}

export class Ledger {
  readonly #sent = new Map<string, number>();
  readonly #acknowledged = new Map<string, number>();

  get acknowledgedCount(): number {
    return this.#acknowledged.values().reduce((sum, count) => sum + count, 0);
  }

  /** Returns the key's next record. */
  next(key: string): KeyedRecord {
    const number = this.sentCountOf(key);
    this.#sent.set(key, number + 1);
    return { key, body: String(number) };
  }

  sentCountOf(key: string): number {
    return this.#sent.get(key) ?? 0;
  }

  acknowledge(records: readonly KeyedRecord[]): void {
    for (const { key, body } of records) this.#acknowledged.set(key, Math.max(this.#acknowledged.get(key) ?? 0, Number(body) + 1));
  }

  /** Returns the number of acknowledged records per key at this moment. */
  snapshot(): ReadonlyMap<string, number> {
    return new Map(this.#acknowledged);
  }
}
