/**
 * The operations that an earlier delivery has started, and this one has not. A replay asks for them before each result, so a search of all
 * records would take quadratic time.
 */
import { type KnownStep, type StepRecords, seenBy } from "../core/step-records.ts";

export class UnstartedOperations {
  readonly #startedNames = new Set<string>();
  /** By `outer`, with the lowest `seen` last. An operation that has started stays until `expectedBefore` comes across it. */
  readonly #byOuter = new Map<string | undefined, KnownStep[]>();
  #listedCount = 0;

  constructor(private readonly records: StepRecords) {}

  noteStart(name: string): void {
    this.#startedNames.add(name);
  }

  /** Returns the operations with this `outer` that an earlier delivery had started before it got the result at `resultIndex`. */
  expectedBefore(resultIndex: number, outer: string | undefined): KnownStep[] {
    const operations = this.#lists().get(outer) ?? [];
    const laterCount = operations.findLastIndex((operation) => seenBy(operation) > resultIndex) + 1;
    const unstarted = operations.splice(laterCount).filter(({ name }) => !this.#startedNames.has(name));
    operations.push(...unstarted);
    return unstarted;
  }

  some(isWanted: (operation: KnownStep) => boolean): boolean {
    for (const operations of this.#lists().values()) {
      if (operations.some((operation) => !this.#startedNames.has(operation.name) && isWanted(operation))) return true;
    }
    return false;
  }

  /** Takes in the records that have been added since the last call. */
  #lists(): ReadonlyMap<string | undefined, KnownStep[]> {
    const grown = new Set<KnownStep[]>();
    for (const operation of this.records.operations.slice(this.#listedCount)) {
      if (this.#startedNames.has(operation.name)) continue;
      const operations = this.#byOuter.get(operation.outer) ?? [];
      operations.push(operation);
      this.#byOuter.set(operation.outer, operations);
      grown.add(operations);
    }
    this.#listedCount = this.records.operations.length;
    for (const operations of grown) operations.sort((left, right) => seenBy(right) - seenBy(left));
    return this.#byOuter;
  }
}
