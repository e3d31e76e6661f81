/**
 * Keeps a job within its limit on step records. Each step, wait or call reserves room for its record before it runs. Otherwise a step could
 * have its effect, and then turn out to be impossible to store.
 */
import { STEP_RECORDS_MAX } from "../../../../wire/jobs.ts";
import type { Operation } from "../core/operation.ts";
import type { StepRecords } from "../core/step-records.ts";

export class RecordBudget {
  readonly #operations = new Set<Operation>();

  constructor(private readonly records: StepRecords) {}

  /** The operations that have reserved room for a record. */
  get reservations(): ReadonlySet<Operation> {
    return this.#operations;
  }

  /** Returns false if the job has no room for another record. */
  reserve(operation: Operation): boolean {
    if (this.records.limitedCount + this.#operations.size >= STEP_RECORDS_MAX) return false;
    this.#operations.add(operation);
    return true;
  }

  /** Call it when the record is stored, or no longer needed. */
  release(operation: Operation): void {
    this.#operations.delete(operation);
  }
}
