/**
 * The rules for a rerun with a new body, if the dead job has taken messages. Pure.
 *
 * Such a job has several bodies: its own, and one in its steps for each message. The reference in the request says which one is replaced.
 */
import { PicoError } from "../../../lib/errors.ts";
import { describeAmbiguousEdit } from "../../../wire/taken-messages.ts";
import type { RerunRequest } from "../definitions/queue-service.ts";
import { readMessageBody } from "../workflows/messages/takeable.ts";
import { cannotRerun } from "./cannot-rerun.ts";
import type { DeadJobSteps } from "./kept-steps.ts";

/** A message of the dead job, and the JSON text that replaces its body. */
export interface MessageEdit {
  readonly ref: string;
  readonly value: string;
}

/** Throws unless a message could have been sent with the new body. */
export function toMessageEdit(ref: string, { bodyBase64 }: NonNullable<RerunRequest["edit"]>): MessageEdit {
  const body = readMessageBody(bodyBase64 === null ? null : Buffer.from(bodyBase64, "base64"));
  if ("value" in body) return { ref, value: body.value };
  const problem = `the job was taken as a message, and the corrected one could not be: ${body.reason}`;
  throw new PicoError("bad_request", `${problem}; give it a body that next can return`, { what: "body" });
}

/** `force` also confirms a forgotten compensation, so the error has that refusal too if it applies. */
export function ambiguousEdit(takenCount: number, otherRefusal: PicoError | null): PicoError {
  const other = otherRefusal === null ? "" : `. Also, ${otherRefusal.message}`;
  return new PicoError("bad_request", describeAmbiguousEdit(takenCount) + other, { what: "body" });
}

export function messageNeedsEdit(takerRef: string): PicoError {
  const remedy = "pass a value (or --body) to correct the message, or rerun that job";
  return cannotRerun(`the job was taken as a message by ${takerRef}, so it cannot run by itself; ${remedy}`);
}

/**
 * Returns the offset after which the records may depend on this message. A handler gets it once its wait has both started and ended. If the
 * job has died before that, as it may after an earlier rerun, no record does.
 */
export function cutAtMessage({ outlines, summary }: DeadJobSteps, ref: string): number {
  // A message that has moved to another wait has several signals.
  const signals = outlines.filter(({ took }) => took === ref);
  if (signals.length === 0) throw cannotRerun("the steps of the job that took this message no longer have it; send the message again");
  const offsets = signals.map((signal) => {
    const start = outlines.find(({ type, name }) => type === "wait" && name === signal.name);
    return start === undefined ? summary.next : Math.max(start.offset, signal.offset);
  });
  return Math.min(...offsets);
}
