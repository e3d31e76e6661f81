/** Checks that a step's backoffs are neither shorter nor longer than its options say. */
import type { HandlerEvent } from "./events.ts";
import { beforeFirstError, type History, ofType } from "./history.ts";
import { flatten, isCall, QUEUE_BACKOFF_MAX_MS, type Step } from "./program.ts";

const JITTER = 0.25;
const GROWTH_MAX = 128;
/** A worker rounds a sleep up, and estimates the server's time. */
const SLEEP_ERROR_MS = 100;
const RETRY_DELAY_MS_MAX = 5000;

export function wrongStoredBackoffs(history: History): string[] {
  return [...history.retries.values()].flatMap(({ name, attempt, ms }) => {
    const { minMs, maxMs } = backoffAfter(history.instructions.get(name), attempt);
    return ms >= minMs && ms <= maxMs ? [] : [`attempt ${attempt} of ${name} has a backoff of ${ms} ms, and not ${minMs} to ${maxMs} ms`];
  });
}

/** The worker computes a sleep from the stored backoff, so a slow machine can only make it shorter. */
export function sleepsBeyondBackoffs(events: HandlerEvent[], history: History): string[] {
  const [error] = ofType(events, "error");
  if (!error?.isSleep) return [];
  const open = history.openLeavesThatMatter(beforeFirstError(events));
  return promptSteps(history).flatMap((step) => {
    const attempts = runsOf(step, history.events).flatMap(({ atMs, attempt }) => (atMs <= error.atMs ? [attempt] : []));
    if (!open.includes(step) || attempts.length === 0) return [];
    const { maxMs } = backoffAfter(step, Math.max(...attempts));
    return error.sleepMs > maxMs + SLEEP_ERROR_MS ? [`the job sleeps for ${error.sleepMs} ms, but ${step.name} is due in ${maxMs} ms`] : [];
  });
}

/** Looks at the retries for which the job has not slept. Unlike the other two, this has a deadline. */
export function lateRetries(events: HandlerEvent[], history: History): string[] {
  return promptSteps(history).flatMap((step) => {
    const own = events.filter(({ name, type }) => name === step.name && (type === "call" || type === "run"));
    const late = own.filter(({ type, attempt, atMs }, at) => {
      if (type !== "run" || attempt === 1 || at === 0) return false;
      return atMs - own[at - 1].atMs > step.ms + backoffAfter(step, attempt - 1).maxMs + RETRY_DELAY_MS_MAX;
    });
    return late.map(({ attempt }) => `attempt ${attempt} of ${step.name} was late`);
  });
}

/** The queue's own backoff is 0. */
function backoffAfter({ options }: Step, attempt: number): { minMs: number; maxMs: number } {
  const firstMs = options?.backoffMs ?? 0;
  const capMs = Math.max(QUEUE_BACKOFF_MAX_MS, GROWTH_MAX * firstMs);
  const nominalMs = firstMs * 2 ** (attempt - 1);
  return { minMs: Math.min(capMs, nominalMs), maxMs: Math.min(capMs, nominalMs * (1 + JITTER)) };
}

/** The steps whose retries must come on time. */
function promptSteps(history: History): Step[] {
  return flatten(history.case.program).filter((each) => each.op === "step" && each.failureCount > 0 && !mayHaveLostRace(each, history));
}

/** The one exception: a sleep, a wait or a call has ended, or another step has failed, while this one was open. Its retry then goes last. */
function mayHaveLostRace(step: Step, history: History): boolean {
  const overtakes = ({ type, name }: HandlerEvent) => {
    const leaf = history.instructions.get(name);
    return type === "failure" || (type === "result" && (leaf.op === "sleep" || leaf.op === "wait" || isCall(leaf)));
  };
  const isOvertakenIn = (events: HandlerEvent[]) => {
    const from = events.findIndex(({ type, name }) => type === "call" && name === step.name);
    const to = events.findIndex(({ type, name }) => (type === "result" || type === "failure") && name === step.name);
    return from >= 0 && events.slice(from, to < 0 ? undefined : to).some(overtakes);
  };
  return history.deliveries.some(isOvertakenIn);
}

function runsOf({ name }: Step, events: readonly HandlerEvent[]): HandlerEvent[] {
  return ofType(events, "run").filter((run) => run.name === name);
}
