/**
 * Decides whether a report of the handler may repeat one from an earlier delivery.
 *
 * In each delivery, the handler starts from the top. Stored steps do not run again, but the code between them does, and makes its reports
 * again. So a report may be a repeat if it is made outside any step, before the handler is back at the last operation that an earlier
 * delivery has stored, or has got the last result that was stored before this delivery. It is a repeat if the output has it
 * already (`working/known-reports.ts`).
 */
import { acceptsReplayedReports, replaysAllReports } from "../core/delivered-steps.ts";
import type { Delivery } from "../core/delivery.ts";
import { isWithinStepOf } from "./core/operation.ts";
import type { StepRecords } from "./core/step-records.ts";
import type { ResultOrder } from "./scheduling/result-order.ts";

export class Replay {
  /** The index of the last result or failed attempt from before this delivery, or -1 if there is none. Null until the first response. */
  #lastEarlierIndex: number | null = null;

  constructor(
    private readonly delivery: Delivery,
    private readonly records: StepRecords,
    private readonly order: ResultOrder,
  ) {}

  /**
   * Call it after each response about the steps. A delivery stores nothing before the first, so all records in that one are from earlier.
   */
  noteResponse(): void {
    if (this.#lastEarlierIndex !== null) return;
    const lastStepIndex = this.records.operations.findLast(({ type }) => type === "step")?.index ?? -1;
    this.#lastEarlierIndex = Math.max(lastStepIndex, this.records.lastResultIndex);
  }

  /** Whether a report that is made now may be a repeat. */
  get isReplaying(): boolean {
    if (replaysAllReports(this.delivery.job)) return !isWithinStepOf(this.delivery);
    if (!acceptsReplayedReports(this.delivery.job) || isWithinStepOf(this.delivery)) return false;
    return this.#lastEarlierIndex === null || this.order.seen <= this.#lastEarlierIndex || this.order.hasOperationsAhead;
  }
}
