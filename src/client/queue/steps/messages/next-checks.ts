/** The mistakes in a handler's use of `next`. Each is a `PermanentError`, as those in `../core/step-checks.ts` are. */
import { NEXT_SUFFIX, STEP_NAME_CHARACTERS_MAX } from "../../../../wire/jobs.ts";
import { describeValue } from "../../../core/arguments/input.ts";
import { PermanentError, type QueueMessage } from "../../core/message.ts";
import type { Operation } from "../core/operation.ts";
import { checkOutsideSteps } from "../core/step-checks.ts";
import { resultOf, type StepRecords } from "../core/step-records.ts";
import type { ResultOrder } from "../scheduling/result-order.ts";

const NAME_CHARACTERS_MAX = STEP_NAME_CHARACTERS_MAX - NEXT_SUFFIX.length;

/** Takes the name that the handler has passed. Returns null if it is valid. */
export function mistakeInNextName(name: string): PermanentError | null {
  if (typeof name === "string" && name !== "" && name.length <= NAME_CHARACTERS_MAX) return null;
  const problem = typeof name === "string" ? `has ${name.length} characters` : `is ${describeValue(name)}`;
  return new PermanentError(`the name of a next ${problem}; pass 1 to ${NAME_CHARACTERS_MAX} characters, and then the timeout`);
}

/** Returns the call as the handler has written it, such as `next("message 3")`. */
export function describeNext({ name }: { readonly name: string }): string {
  return `next(${JSON.stringify(name.slice(0, -NEXT_SUFFIX.length))})`;
}

export function repeatedNextError(next: Operation): PermanentError {
  return new PermanentError(`${describeNext(next)} is used twice; in a loop, add the number of the turn to the name`);
}

export function checkHasMailbox(next: Operation, { key, isOrdered, queue }: QueueMessage): void {
  if (isOrdered) return;
  const purpose = `${describeNext(next)} takes the next job of this job's key`;
  if (key === null || key.length === 0)
    throw new PermanentError(`${purpose}, but it has none; send each job with a key, to an ordered queue`);
  throw new PermanentError(`${purpose}, but the queue ${queue} is not ordered; create the queue with ordered: true`);
}

/** Call it when an operation starts. Throws if it is a `next` and any other is open, or the reverse. */
export function checkNextIsAlone(operation: Operation, openOperations: Iterable<Operation>): void {
  // An open `next` is the only open operation.
  const [open] = openOperations;
  if (open === undefined) return;
  if (open.kind === "next") throw notAloneError(open, `is still open at the start of ${JSON.stringify(operation.name)}`);
  if (operation.kind !== "next") return;
  checkOutsideSteps(operation);
  throw notAloneError(operation, `starts while ${JSON.stringify(open.name)} is open, as even the loser of a race is`);
}

export function unawaitedNextError(next: Operation): PermanentError {
  return notAloneError(next, "is not awaited");
}

export function combinedNextError(next: Operation): PermanentError {
  return notAloneError(next, "is in a Promise.race, or another combinator");
}

export function abandonedNextError(next: Operation): PermanentError {
  return notAloneError(next, "is still open at the handler's return");
}

/**
 * Call it when the handler has returned. A deployment may have removed a `next` whose message is taken already, or a rerun may have kept
 * more messages than the handler now asks for. An earlier delivery has read a message if it has started an operation right after getting it.
 */
export function mistakeIfMessageUnread(records: StepRecords, order: ResultOrder): PermanentError | null {
  if (records.messages.length === 0) return null;
  const seenMarks = new Set(records.operations.map(({ seen }) => seen));
  const unread = records.messages.find((message) => {
    const usedCount = resultOf(records.find("start", message.name) ?? message, message).resultIndex + 1;
    return !seenMarks.has(usedCount) && !order.hasReturned({ name: message.name, index: message.index, usedCount });
  });
  if (unread === undefined) return null;
  const problem = `the handler has returned without reading job ${unread.took}, which ${describeNext(unread)} has taken`;
  return new PermanentError(`${problem}; restore that call and redrive this job, or cancel it if the message is not needed`);
}

function notAloneError(next: Operation, problem: string): PermanentError {
  const remedy = "await next at once and alone, and use its own timeout instead of a race";
  return new PermanentError(`${describeNext(next)} ${problem}, so it could take a message that nothing reads; ${remedy}`);
}
