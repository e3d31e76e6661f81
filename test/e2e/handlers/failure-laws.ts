/** Checks what a handler sees of failed steps. */
import type { HandlerEvent } from "./events.ts";
import { type History, ofType } from "./history.ts";
import { flatten, type Step } from "./program.ts";

/** `job-driver.ts` also looks for the record of each failure that is caught. */
export function wrongCatches({ events }: History): string[] {
  const wrong = ofType(events, "caught").filter(({ value }) => value === null);
  return wrong.map(({ name, text }) => `${name} ran for: ${text}`);
}

/** A death lets a failure be undone, unless the handler has stored something since. */
export function changedCatches(history: History): string[] {
  const { events } = history;
  return ofType(events, "caught").flatMap((caught) => {
    const compensation = history.instructions.get(caught.name).handler.find(({ op }) => op !== "pause");
    const isCompensated = ofType(events, "result").some(({ name }) => name === compensation?.name);
    const isUndone = (later: HandlerEvent) => !isCompensated && history.hasDiedBetween(caught, later);
    const later = events.filter((event) => event.name === caught.name && isOfLaterDelivery(event, caught) && !isUndone(event));
    const changed = later.filter(({ value }) => value !== caught.value);
    return changed.map(({ type, value }) => `${caught.name} has caught "${caught.value}", and has later ${type} ${value ?? ""}`);
  });
}

/**
 * A function that is already running cannot be stopped, and an earlier delivery may still be running. So this looks at the starts of the step
 * in the same delivery and in later ones, and at the value that a handler has got although it has refunded the step's failure.
 */
export function undoneSteps(history: History): string[] {
  const { events, rerun } = history;
  const undone = stepsOf(history).filter(({ undoneBy, droppedFor }) => (undoneBy ?? droppedFor) !== undefined);
  return undone.flatMap(({ name, droppedFor, undoneBy = droppedFor }) => {
    const refund = ofType(events, "run").find((event) => event.name === undoneBy);
    const isKept = rerun?.kept.some((record) => record.type === "step" && record.name === undoneBy) === true;
    if (refund === undefined && !isKept) return [];
    const isAfterRefund = (event: HandlerEvent) =>
      isKept || isOfLaterDelivery(event, refund) || (event.delivery === refund.delivery && events.indexOf(event) > events.indexOf(refund));
    const own = events.filter((event) => event.name === name);
    if (ofType(own, "run").some(isAfterRefund)) return [`${name} started after ${undoneBy}`];
    const isInCatch = [...history.instructions.values()].some(({ handler }) => handler?.[0]?.name === undoneBy);
    return isInCatch && droppedFor === undefined && ofType(own, "result").length > 0
      ? [`${name} returned a value, and ${undoneBy} ran`]
      : [];
  });
}

/** Attempts that have stored nothing, as in a worker that is killed, are repeated under the same number. */
export function wrongAttempts(history: History): string[] {
  const { events } = history;
  return stepsOf(history).flatMap(({ name, options, isPermanent }) => {
    const attemptsMax = isPermanent ? 1 : (options?.attemptsMax ?? Number.POSITIVE_INFINITY);
    const runs = ofType(events, "run").filter((event) => event.name === name);
    const excess = runs.filter(({ attempt }) => attempt > attemptsMax).map(({ attempt }) => `${name} had attempt ${attempt}`);
    const early = runs.filter((run) => {
      const previous = runs.findLast((other) => other.attempt === run.attempt - 1 && other.delivery === run.delivery);
      return previous !== undefined && run.atMs - previous.atMs < (options?.backoffMs ?? 0) / 2;
    });
    return [...excess, ...early.map(({ attempt }) => `attempt ${attempt} of ${name} had no backoff`)];
  });
}

export function forgottenFailures(history: History): string[] {
  const { events, succeededIn } = history;
  if (!events.some(({ delivery }) => delivery === succeededIn)) return [];
  const hasValue = (name: string) => [...ofType(events, "effect"), ...(history.rerun?.kept ?? [])].some((each) => each.name === name);
  // Python cannot tell whether anything has looked at the future of a thread, so a failure from before the handler's end counts as handled.
  const hasThreads = events.some(({ ordering }) => ordering === "head start");
  const endIndex = events.findIndex(({ type, delivery }) => type === "end" && delivery === succeededIn);
  const earlierRuns = hasThreads ? ofType(events.slice(0, endIndex), "run") : [];
  const hasFailedOnThread = ({ name, isPermanent, options }: Step) =>
    earlierRuns.some((run) => run.name === name && (isPermanent || run.attempt >= options?.attemptsMax));
  const forgotten = stepsOf(history).filter((step) => step.isForgotten && !hasValue(step.name) && !hasFailedOnThread(step));
  return forgotten.map(({ name }) => `the job succeeded although ${name} never did`);
}

export function wrongDeadLetters(history: History): string[] {
  const failing = stepsOf(history).find(({ failureCount }) => failureCount !== undefined);
  const attempts = failing?.isPermanent ? 1 : failing?.options?.attemptsMax;
  // The worker may be killed, or lose its lease, just before it rejects the job.
  const wrong = history.deaths.filter((death) => !death.hasExpired && (death.failedStep !== failing.name || death.attempts !== attempts));
  return wrong.map(
    (death) => `the dead letter has ${death.attempts} attempts of ${death.failedStep}, and not ${attempts} of ${failing.name}`,
  );
}

function stepsOf(history: History): Step[] {
  return flatten(history.case.program).filter((instruction) => instruction.op === "step");
}

/** A receipt ends with its lease's id, which grows with each delivery. Two workers print their events in no common order. */
function isOfLaterDelivery(event: HandlerEvent, other: HandlerEvent): boolean {
  const leaseIdOf = ({ delivery }: HandlerEvent) => Number(delivery?.split("-").at(-1));
  return leaseIdOf(event) > leaseIdOf(other);
}
