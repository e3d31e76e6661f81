/**
 * The messages that a job has taken for a `next` that its handler has not reached. A deployment may have renamed or removed that call, or a
 * rerun or a branch on the time may take another path. Such a message goes to the first `next` that has no result of its own, ahead of any
 * newer one.
 *
 * A message has been read if this delivery has returned it, or if an earlier one has got it and gone on to store a step or a call.
 */
import type { JobOffer } from "../../../../wire/jobs.ts";
import { PermanentError } from "../../core/message.ts";
import type { Operation } from "../core/operation.ts";
import { type KnownStep, resultOf, type StepRecords } from "../core/step-records.ts";
import type { ResultOrder } from "../scheduling/result-order.ts";

export class UnreadMessages {
  constructor(
    private readonly records: StepRecords,
    private readonly order: ResultOrder,
  ) {}

  get oldest(): JobOffer | null {
    const [oldest = null] = this.#all();
    return oldest;
  }

  /** Call it when the handler has returned. The job must not succeed with a message that nothing has handled. */
  mistakeIfAny(): PermanentError | null {
    const [oldest, ...others] = this.#all();
    if (oldest === undefined) return null;
    const more = others.length > 0 ? ` and ${others.length} more` : "";
    const problem = `the handler has returned without reading job ${oldest.ref}${more}, which this job has taken`;
    const cause = "that happens after a rerun or a change of its code, or if it branches on the time or on other state outside steps";
    const remedy = "send them again and then cancel this job, or make the handler call next for them and redrive it";
    const caution = "if a step has run without them, rerun the job from that step instead";
    return new PermanentError(`${problem}; ${cause}. This job's steps have the bodies, so ${remedy}; ${caution}`);
  }

  /**
   * Call it with the record of a step or a call. After a `next` has been renamed, the handler skips the messages that were handled, and gets
   * a new one in the place of the first. The stored result for that old message must not pass for the handling of the new one.
   */
  checkStoredResult({ name, seen }: Operation, stored: KnownStep): void {
    if (stored.index >= seen - 1) return;
    const { messages } = this.records;
    const latest = messages.find((signal) => this.#resultIndexOf(signal) === seen - 1);
    const hasSkipped = messages.some((signal) => signal.index < stored.index && !this.#hasReturned(signal));
    if (latest === undefined || !hasSkipped) return;
    const problem = `the result of ${JSON.stringify(name)} was stored before job ${latest.took} was read, and belongs to an earlier message`;
    throw new PermanentError(`${problem}; a call of next has been renamed or skipped, so restore it and redrive this job`);
  }

  *#all(): Generator<JobOffer> {
    const { records } = this;
    let actedOn: Set<number> | undefined;
    const wasActedOn = (resultIndex: number): boolean => {
      // This spares a new message the search.
      if (!records.hasOperationAfter(resultIndex)) return false;
      actedOn ??= records.findResultsActedOn();
      return actedOn.has(resultIndex);
    };
    for (const [ref, signal] of records.pendingMessages) {
      if (this.#hasReturned(signal) || wasActedOn(this.#resultIndexOf(signal))) records.pendingMessages.delete(ref);
      else yield { ref, value: signal.value };
    }
  }

  #hasReturned(signal: KnownStep): boolean {
    return this.order.hasReturned({ name: signal.name, index: signal.index, usedCount: this.#resultIndexOf(signal) + 1 });
  }

  #resultIndexOf(signal: KnownStep): number {
    return resultOf(this.records.find("start", signal.name) ?? signal, signal).resultIndex;
  }
}
