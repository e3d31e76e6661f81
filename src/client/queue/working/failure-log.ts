/** What a worker prints if it has no `onError`. */
import { printWarning } from "../../core/environment.ts";
import { programFramesOf, withProgramFrames } from "../../core/errors/stack-frames.ts";
import { errorText } from "../core/error-text.ts";
import { JobError } from "../core/job-error.ts";
import { JobWarning, PermanentError, QueueMessage, RetryLaterError } from "../core/message.ts";

/** `queues` names all of the worker's queues, for an outage, which has no message. */
export function logWorkerError(queues: string, error: unknown, message: QueueMessage | null): void {
  if (message === null) {
    printWarning(`queue ${queues}: retrying: ${errorText(error)}`);
    return;
  }
  const origin = originOf(error);
  // The message of a `JobError` is the error of a dead letter, which ends with a whole stack.
  const text = origin instanceof JobError ? withProgramFrames(errorText(error)) : errorText(error);
  const line = `queue ${QueueMessage.queueOf(message)}: ${headingOf(error, message)}: ${text}`;
  printWarning([line, ...programFramesOf(origin)].join("\n"));
}

function headingOf(error: unknown, message: QueueMessage): string {
  // A server that has no references has no command for a single job either.
  const job = message.ref === "" ? `message ${message.label}` : `job ${message.ref}`;
  if (error instanceof JobWarning || !QueueMessage.hasFailed(message)) return job;
  const failure = `attempt ${message.attempt} of ${job} failed`;
  const fate = fateOf(message);
  return fate === null ? failure : `${failure}, and the job ${fate}`;
}

/** Says what becomes of a job whose attempt has failed. Returns null if the attempt has not failed, or the server is too old to tell. */
export function fateOf(message: QueueMessage): "becomes a dead letter" | "will be retried" | null {
  const isLastAttempt = QueueMessage.isLastAttemptOf(message);
  if (isLastAttempt === null || !QueueMessage.hasFailed(message)) return null;
  return isLastAttempt ? "becomes a dead letter" : "will be retried";
}

/** Returns the error whose stack leads to the fault, or undefined if there is no fault in the program. */
function originOf(error: unknown): unknown {
  if (error instanceof JobWarning || error instanceof RetryLaterError) return error.cause;
  return error instanceof PermanentError && error.cause instanceof Error ? error.cause : error;
}
