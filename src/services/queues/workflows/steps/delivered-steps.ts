/**
 * Sends a job's steps along with its delivery, if they are small and in memory. A workflow's worker needs the stored steps in order to
 * replay them, so this saves its first request.
 */
import { positionOfInvalidSignal } from "../../../../wire/invalid-signal.ts";
import { DELIVERED_STEPS_BYTES_MAX } from "../../core/delivery/delivery.ts";
import { originOfEntry } from "../../core/endings/ending-job.ts";
import type { LeasedJob } from "../../definitions/queue-service.ts";
import { stepStreamName } from "../../definitions/step-stream-names.ts";
import type { JobStreamsContext } from "../../results/storage/job-streams.ts";
import type { Entry } from "../../state/entries/entry.ts";
import { mayBeDeathOfChild } from "./call-format.ts";
import { mayReplaceSignal } from "./step-format.ts";
import type { Messages } from "./steps.ts";

export class DeliveredSteps {
  constructor(
    private readonly context: JobStreamsContext,
    private readonly messages: Pick<Messages, "mayOffer">,
  ) {}

  /**
   * Returns the steps to send, or undefined if the worker must request them. That is so if they are large or not in memory, and in five
   * cases in which the request has an effect that the job needs:
   *
   * 1. The job's last attempt has failed because of an invalid signal, or a signal has been replaced (`signal-replacement.ts`). The request
   *    waits for a replacement that is being stored, and hides the replaced signal.
   * 2. A redrive has moved the job, so it has a new entry. The request notes on that entry what the job waits for.
   * 3. A child of the job has died. After a failover the entry does not know that, and the request tells it.
   * 4. The job is the replacement of a rerun, and may have kept an open call. The request notes that on its entry, as in case 2.
   * 5. The job waits for a message, and one may have come. The response offers it.
   */
  of(entry: Entry, nowMs: number): LeasedJob["steps"] {
    const { state, jobStreams, queueId } = this.context;
    if (this.messages.mayOffer(entry) || positionOfInvalidSignal(state.details.of(entry)?.failedStep) !== null) return undefined;
    const origin = entry.traits?.firstOrigin === undefined ? originOfEntry(state, entry) : null;
    if (origin === null || state.reruns.findByReplacement(origin) !== undefined) return undefined;
    const texts = jobStreams.textsInMemory(stepStreamName(queueId, origin), DELIVERED_STEPS_BYTES_MAX);
    if (texts === null || texts.some(mayBeDeathOfChild) || texts.some(mayReplaceSignal)) return undefined;
    return { texts: [...texts], nowMs: Math.floor(nowMs) };
  }
}
