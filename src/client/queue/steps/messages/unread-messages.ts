/**
 * The messages that a job has taken for a `next` that its handler has not reached. A deployment may have renamed or removed that call, or a
 * rerun may take another path. Such a message goes to the first `next` that has no result of its own, ahead of any newer one.
 *
 * A message has been read if this delivery has returned it, or if an earlier one has started an operation right after getting it.
 */
import type { JobOffer } from "../../../../wire/jobs.ts";
import { PermanentError } from "../../core/message.ts";
import { resultOf, type StepRecords } from "../core/step-records.ts";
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
    const problem = `the handler has returned without reading job ${oldest.ref}${more}, which this job took before a rerun or a change of its code`;
    const remedy = "send them again and then cancel this job, or make the handler call next for them and redrive it";
    return new PermanentError(`${problem}; this job's steps have the bodies, so ${remedy}`);
  }

  *#all(): Generator<JobOffer> {
    const { records, order } = this;
    for (const [ref, signal] of records.pendingMessages) {
      const { name, index, value } = signal;
      const { resultIndex } = resultOf(records.find("start", name) ?? signal, signal);
      const isRead = records.hasOperationAfter(resultIndex) || order.hasReturned({ name, index, usedCount: resultIndex + 1 });
      if (isRead) records.pendingMessages.delete(ref);
      else yield { ref, value };
    }
  }
}
