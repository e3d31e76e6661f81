/** Checks the file in which consumers record their batches, and the test records the offsets that it has seen committed. */
import { readFileSync } from "node:fs";
import type { KeyedRecord } from "../topics/ledger.ts";

export type Entry =
  | { readonly unit: string; readonly delivered: readonly (KeyedRecord & { readonly seq: number })[] }
  | { readonly committed: Readonly<Record<string, { readonly position: number }>> };

export class DeliveryCheck {
  deliveredCount = 0;
  repeatCount = 0;
  readonly problems: string[] = [];
  readonly #counts = new Map<string, number>();
  readonly #committed = new Map<string, number>();
  #checkedBytes = 0;

  constructor(readonly path: string) {}

  /** Checks the lines that have been completed since the last call. */
  update(): void {
    const rest = readFileSync(this.path).subarray(this.#checkedBytes);
    const lines = rest.subarray(0, rest.lastIndexOf("\n") + 1);
    this.#checkedBytes += lines.length;
    for (const line of lines.toString().split("\n").slice(0, -1)) this.accept(JSON.parse(line));
  }

  accept(entry: Entry): void {
    if ("committed" in entry) {
      for (const [unit, { position }] of Object.entries(entry.committed)) this.#committed.set(unit, position);
      return;
    }
    for (const { seq, key, body } of entry.delivered) {
      const expected = this.#counts.get(key) ?? 0;
      if (seq < (this.#committed.get(entry.unit) ?? 0)) this.problems.push(`${entry.unit}: record ${seq} was delivered after its commit`);
      if (Number(body) > expected) this.problems.push(`${entry.unit}: key ${key} got record ${body} before record ${expected}`);
      if (Number(body) < expected) this.repeatCount += 1;
      else this.deliveredCount += 1;
      this.#counts.set(key, Math.max(expected, Number(body) + 1));
    }
  }

  /** `counts` has a number of records for each key. */
  hasAll(counts: ReadonlyMap<string, number>): boolean {
    return counts.entries().every(([key, count]) => (this.#counts.get(key) ?? 0) >= count);
  }
}
