/**
 * Checks a compacted stream: no offset changes its record, the last value of every key is readable, and no deleted key returns. It
 * learns records from acknowledgements and from reads.
 */
import type { World } from "../world/world.ts";

export interface KeyedRecord {
  readonly key: string;
  /** Unique in the run. Null for a tombstone. */
  readonly label: string | null;
}

export interface StoredKeyedRecord extends KeyedRecord {
  readonly offset: number;
}

/** A read from the trim point to the tail, in any number of pages. */
export interface WholeRead {
  readonly records: readonly StoredKeyedRecord[];
  /** The trim point and the tail at its last page. */
  readonly startOffset: number;
  readonly endOffset: number;
  /** Whether all its pages are of one generation. Otherwise it may have seen a value, and then missed its expired tombstone. */
  readonly isAtomic: boolean;
}

export class CompactionChecker {
  readonly #known = new Map<number, StoredKeyedRecord>();
  /** The tombstones that may or may not be stored. Each could have removed its key, and then expired unseen. */
  readonly #uncertain = new Set<KeyedRecord>();

  constructor(
    private readonly world: World,
    /** False if the tombstones' retention is longer than the run. */
    private readonly mayDropTombstones: boolean,
  ) {}

  noteSent(records: readonly KeyedRecord[]): void {
    for (const record of records) if (record.label === null) this.#uncertain.add(record);
  }

  noteNotStored(records: readonly KeyedRecord[]): void {
    for (const record of records) this.#uncertain.delete(record);
  }

  noteAcknowledged(records: readonly KeyedRecord[], firstOffset: number): void {
    for (const [at, record] of records.entries()) {
      this.#uncertain.delete(record);
      this.#learn({ ...record, offset: firstOffset + at });
    }
  }

  checkRead({ records, startOffset, endOffset, isAtomic }: WholeRead): void {
    const { world } = this;
    for (const [at, record] of records.entries()) {
      world.check(record.offset > (records[at - 1]?.offset ?? -1), () => `offset ${record.offset} is read out of order`);
      this.#learn(record);
    }
    if (records.length < endOffset - startOffset) world.trace.count("compacted read with gaps");
    const read = latestByKey(records);
    const uncertainKeys = new Set(Array.from(this.#uncertain, ({ key }) => key));
    const known = [...this.#known.values()].filter(({ offset }) => offset >= startOffset && offset < endOffset);
    for (const { key, offset, label } of latestByKey(known).values()) {
      const found = read.get(key);
      if (found?.offset === offset) continue;
      const mayBeDeleted = this.mayDropTombstones && (label === null || uncertainKeys.has(key));
      world.check(mayBeDeleted, () => `the last record of key ${key}, at offset ${offset}, is not readable`);
      world.check(
        found === undefined || !isAtomic,
        () => `key ${key} is back at offset ${found?.offset}, although offset ${offset} replaced it`,
      );
      if (label === null) world.trace.count("tombstone dropped");
    }
  }

  #learn(record: StoredKeyedRecord): void {
    const { offset, key, label } = record;
    const known = this.#known.get(offset) ?? record;
    const isSame = known.key === key && known.label === label;
    this.world.check(isSame, () => `offset ${offset} held ${known.key}=${known.label}, and now holds ${key}=${label}`);
    this.#known.set(offset, known);
  }
}

export function latestByKey(records: readonly StoredKeyedRecord[]): Map<string, StoredKeyedRecord> {
  return new Map(records.toSorted((left, right) => left.offset - right.offset).map((record) => [record.key, record]));
}
