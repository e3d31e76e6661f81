/** The mistakes in a handler's use of `next`. Each is a `PermanentError`, as those in `../core/step-checks.ts` are. */
import { NEXT_SUFFIX, STEP_NAME_CHARACTERS_MAX } from "../../../../wire/jobs.ts";
import { describeValue } from "../../../core/arguments/input.ts";
import { PermanentError, type QueueMessage } from "../../core/message.ts";
import type { Operation } from "../core/operation.ts";
import { checkOutsideSteps } from "../core/step-checks.ts";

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

/**
 * Call it when an operation starts. Nothing may start while a `next` is open, or together with one. A sleep, wait or call from before the
 * handler's last result may still be open, since the loser of a race cannot be stopped.
 */
export function checkNextIsAlone(operation: Operation, openNext: Operation | null, openOperations: Iterable<Operation>): void {
  if (openNext !== null) throw notAloneError(openNext, `is still open at the start of ${JSON.stringify(operation.name)}`);
  if (operation.kind !== "next") return;
  const rival = [...openOperations].find(({ kind, seen }) => kind === "step" || seen === operation.seen);
  if (rival === undefined) return;
  checkOutsideSteps(operation);
  throw notAloneError(operation, `starts while ${JSON.stringify(rival.name)} is open`);
}

export function awaitedBesideNextError(next: Operation, { name }: Operation): PermanentError {
  return notAloneError(next, `is still open when the handler awaits ${JSON.stringify(name)}`);
}

export function unawaitedNextError(next: Operation): PermanentError {
  return notAloneError(next, "is not awaited");
}

export function combinedNextError(next: Operation): PermanentError {
  return notAloneError(next, "is passed to another promise");
}

export function abandonedNextError(next: Operation): PermanentError {
  return notAloneError(next, "is still open at the handler's return");
}

function notAloneError(next: Operation, problem: string): PermanentError {
  const remedy = "await next at once and alone, and use its own timeout instead of a race";
  return new PermanentError(`${describeNext(next)} ${problem}, so it could take a message that nothing reads; ${remedy}`);
}
