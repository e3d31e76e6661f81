/**
 * The state hash is the sum, modulo 2^64, of the checksums of all snapshot rows. A sum can be updated incrementally and does
 * not depend on order, so nodes that applied the same log get the same hash. The snapshot's head stores it with the row count,
 * so a missing row is never mistaken for a deleted entry.
 *
 * Invariant: the sum and count reflect the rows as of the last `fold`. For each row changed since, `#before` holds the value
 * that the sum still includes. Checksums are not cached: the old value is re-encoded to subtract it, which costs time only for
 * changed rows and no memory for the others.
 */
import { ByteWriter } from "../../lib/bytes.ts";
import { checksum64 } from "../../lib/checksum.ts";
import { encodeRowValue, type StateRow } from "./state-format.ts";

export interface HashedRows {
  readonly rowCount: number;
  readonly rowSum: bigint;
}

/** Checksum of one row, over key and value. `writer` is scratch space. */
export function rowChecksum(key: string, value: Uint8Array, writer = new ByteWriter()): bigint {
  writer.length = 0;
  writer.text(key);
  writer.bytes(value);
  return checksum64(writer.written());
}

/** Adds up rows as they are read. */
export class RowSum implements HashedRows {
  rowCount = 0;
  rowSum = 0n;
  readonly #scratch = new ByteWriter();

  add(key: string, value: Uint8Array): void {
    this.rowCount += 1;
    this.rowSum = BigInt.asUintN(64, this.rowSum + rowChecksum(key, value, this.#scratch));
  }

  remove(key: string, value: Uint8Array): void {
    this.rowCount -= 1;
    this.rowSum = BigInt.asUintN(64, this.rowSum - rowChecksum(key, value, this.#scratch));
  }
}

/** Maximum number of changed rows between folds. Bounds the duration of a fold and the old entries retained for it. */
const FOLD_ROWS_MAX = 512;

export class StateHash {
  readonly #sum = new RowSum();
  readonly #before = new Map<string, StateRow | null>();

  /** Adds a row loaded from a snapshot to the sum. */
  load(key: string, value: Uint8Array): void {
    this.#sum.add(key, value);
  }

  /** Must be called before each change. `before` is the current row, or null if there is none. */
  touch(key: string, before: StateRow | null): void {
    if (!this.#before.has(key)) this.#before.set(key, before);
  }

  get isFoldDue(): boolean {
    return this.#before.size >= FOLD_ROWS_MAX;
  }

  /** Brings the sum up to date. `current` returns a row's current value. */
  fold(current: (key: string) => StateRow | null): HashedRows {
    for (const [key, before] of this.#before) {
      if (before !== null) this.#sum.remove(key, encodeRowValue(before));
      const after = current(key);
      if (after !== null) this.#sum.add(key, encodeRowValue(after));
    }
    this.#before.clear();
    return { rowCount: this.#sum.rowCount, rowSum: this.#sum.rowSum };
  }
}
