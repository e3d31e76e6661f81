/**
 * Decides whether anything that a job has stored may depend on the outcome of one of its calls. Pure. Workers and the server both feed it
 * the job's records.
 *
 * It applies the rule of `step-failures.ts`, with one addition. A record's marks count all earlier records, so those of the steps that a
 * deployment has added above a call also cover that call's outcome. Only a worker can tell them apart, because they return before it makes
 * the call. It then stores another round of the call, such as `bill (redriven 1)`, and from then on only the records after that count.
 */
import { recordsUsedBy } from "./step-failures.ts";

const ROUND_NAME = /^(.+) \(redriven \d+\)$/s;

export interface Use {
  readonly name: string;
  readonly index: number;
  /** How many of the job's first records it may depend on. */
  readonly usedCount: number;
}

/** Returns "bill" for the name "bill (redriven 1)", or null if the name is not that of a round. */
export function callOfRound(name: string): string | null {
  return ROUND_NAME.exec(name)?.[1] ?? null;
}

export class CallDependents {
  readonly #uses: Use[] = [];
  /** The index of each call's latest round. */
  readonly #roundIndexes = new Map<string, number>();

  /** Call it once with each of the job's records, in order. */
  add(record: Parameters<typeof recordsUsedBy>[0] & { readonly name: string }, index: number): void {
    const call = record.type === "call" ? callOfRound(record.name) : null;
    const usedCount = recordsUsedBy(record, index);
    if (call !== null) this.#roundIndexes.set(call, index);
    else if (usedCount > 0) this.#uses.push({ name: record.name, index, usedCount });
  }

  /**
   * Returns the records that may depend on the call. `outcomeIndex` is the index of the record that gave the last child its
   * first end.
   */
  of(call: string, outcomeIndex: number): Use[] {
    return this.#uses.filter(this.#testFor(call, outcomeIndex));
  }

  /** Whether `of` has a record that is not ignored. It starts with the latest, which mostly decides, because a replay asks for each call. */
  hasAny(call: string, outcomeIndex: number, isIgnored: (use: Use) => boolean = () => false): boolean {
    const mayDepend = this.#testFor(call, outcomeIndex);
    return this.#uses.findLastIndex((use) => mayDepend(use) && !isIgnored(use)) !== -1;
  }

  #testFor(call: string, outcomeIndex: number): (use: Use) => boolean {
    const roundIndex = this.#roundIndexes.get(call) ?? -1;
    return ({ index, usedCount }) => index > roundIndex && usedCount > outcomeIndex;
  }
}
