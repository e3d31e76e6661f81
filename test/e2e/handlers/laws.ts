/** The laws that every handler can rely on. `job-driver.ts` checks those that need a lookup of the job or its children. */
import { lateRetries, sleepsBeyondBackoffs, wrongStoredBackoffs } from "./backoff-laws.ts";
import type { HandlerEvent } from "./events.ts";
import { changedCatches, forgottenFailures, undoneSteps, wrongAttempts, wrongCatches, wrongDeadLetters } from "./failure-laws.ts";
import { beforeFirstError, type History, ofType, type Violation } from "./history.ts";
import { lostOrRepeatedMessages, reorderedMessages, wrongTimeouts } from "./message-laws.ts";
import { type Child, isCall, isRecorded } from "./program.ts";
import { changedKeptWinners, ignoredBody, repeatedKeptSteps, usedLaterValues } from "./reruns.ts";

export const LAWS = {
  1: "The process never exits.",
  2: "A stored step never runs again.",
  3: "A step, a wait, a next or a call has one value in all deliveries. An accepted signal is that value.",
  4: "A race has one winner, and its two sequels never both have an effect.",
  5: "No step or child starts that is called after its delivery has halted, as for a sleep.",
  6: "An accepted signal, a message, the end of a call's last child or that of a backoff is acted on within 5 s, even while a step runs.",
  7: "The job never sleeps while a branch that matters is in a pause or a report.",
  8: "A wait that has lost is not shown instead of a later one that matters.",
  9: "The job ends if only the waits that matter are answered, and not in a delivery that went to sleep.",
  10: "A parent never waits for children that have ended.",
  11: "A call returns the ends of its children, in their order, and each child is one job.",
  12: "No child or grandchild waits or runs after its parent has succeeded or been cancelled.",
  13: "A parent does not cancel a job of which its child is a duplicate.",
  14: "A rerun runs no kept step or child again, and gets their values.",
  15: "A rerun uses no later value: each other step runs, each other call has new children, and each other wait starts again.",
  16: "A rerun runs its new body.",
  17: "A catch runs only for a stored failure.",
  18: "A catch that has run also runs in every later delivery, for the same failure, unless a redrive has undone that.",
  19: "No order is both shipped and refunded.",
  20: "A step keeps to its attempts and its backoff. Only one that may have lost a race waits longer.",
  21: "A job does not succeed while a step that nothing awaits has not.",
  22: "A dead letter names the innermost failed step, and has its attempts. A redrive repeats that step, unless it was compensated.",
  24: "No child starts while its parent is dead.",
  25: "A rerun from a failure needs force if it keeps an earlier step and forgets a later one.",
  26: "Each job of a key is taken once or runs once, through any crash, redrive or rerun.",
  27: "The jobs of a key are taken or run in the order of their sends.",
  28: "A next does not time out, and its job does not sleep on, while a message waits that it could take.",
};

const ANSWER_DELAY_MS_MAX = 5000;

export function judge(history: History): Violation[] {
  const inEachDelivery = (check) => history.deliveries.flatMap((events) => check(events, history));
  const textsByLaw = {
    1: ofType(history.events, "exit").map(({ text }) => text),
    2: inEachDelivery(repeatedSteps),
    3: changedValues(history),
    4: changedWinners(history),
    5: [...inEachDelivery(stepsAfterHalt), ...childrenAfterHalt(history)],
    6: [...inEachDelivery(lateAnswers), ...inEachDelivery(lateRetries)],
    7: inEachDelivery(interruptedWork),
    9: inEachDelivery(successDespiteSleep),
    11: [...inEachDelivery(wrongEnds), ...repeatedChildren(history)],
    17: wrongCatches(history),
    18: changedCatches(history),
    19: undoneSteps(history),
    20: [...wrongAttempts(history), ...wrongStoredBackoffs(history), ...inEachDelivery(sleepsBeyondBackoffs)],
    21: forgottenFailures(history),
    22: wrongDeadLetters(history),
    26: lostOrRepeatedMessages(history),
    27: reorderedMessages(history),
    28: wrongTimeouts(history),
  };
  if (history.rerun !== null) {
    textsByLaw[4].push(...changedKeptWinners(history));
    Object.assign(textsByLaw, { 14: repeatedKeptSteps(history), 15: usedLaterValues(history), 16: ignoredBody(history) });
  }
  const found = Object.entries(textsByLaw).flatMap(([law, texts]) => texts.map((text) => ({ law: Number(law), text })));
  const laterJobs = [...(history.replacement === null ? [] : [history.replacement]), ...history.messages.map(({ ownRun }) => ownRun)];
  return [...found, ...history.violations, ...laterJobs.flatMap(judge)];
}

function repeatedSteps(events: HandlerEvent[], history: History): string[] {
  const earlier = history.events.slice(0, history.events.indexOf(events[0]));
  const stored = new Set(ofType(earlier, "result").map(({ name }) => name));
  return ofType(events, "run").flatMap(({ name }) => (stored.has(name) ? [`${name} ran again`] : []));
}

function changedValues({ events, signals }: History): string[] {
  return [...Map.groupBy(ofType(events, "result"), ({ name }) => name)].flatMap(([name, results]) => {
    const values = new Set(results.map(({ value }) => value));
    const signal = signals.get(name);
    if (signal?.acceptedAtMs !== undefined) values.add(signal.value);
    return values.size > 1 ? [`${name} had the values ${JSON.stringify([...values])}`] : [];
  });
}

function changedWinners({ instructions, deliveries }: History): string[] {
  const winners = ofType(deliveries.flatMap(beforeFirstError), "winner");
  const effects = new Set(ofType(deliveries.flat(), "run").map(({ name }) => name));
  const races = [...instructions.values()].filter(({ op }) => op === "race");
  return races.flatMap(({ name, sequels }) => {
    if (sequels.every(([first]) => effects.has(first.name))) return [`both sequels of ${name} ran`];
    const branches = new Set(winners.filter((winner) => winner.name === name).map(({ value }) => value));
    return branches.size > 1 ? [`${name} had two winners`] : [];
  });
}

function stepsAfterHalt(events: HandlerEvent[]): string[] {
  const later = events.slice(beforeFirstError(events).length);
  const called = new Set(ofType(later, "call").map(({ name }) => name));
  return ofType(later, "run").flatMap(({ name }) => (called.has(name) ? [`${name} started after: ${later[0].text}`] : []));
}

function childrenAfterHalt({ children, deliveries }: History): string[] {
  const called = new Set(ofType(deliveries.flatMap(beforeFirstError), "call").map(({ name }) => name));
  const sent = children.filter(({ kind, refs }) => kind !== "duplicate" && refs.size > 0);
  return sent.filter(({ call }) => !called.has(call)).map(({ name }) => `${name} was sent after its delivery had halted`);
}

function lateAnswers(events: HandlerEvent[], history: History): string[] {
  return ofType(events, "call").flatMap(({ name, atMs }) => {
    const dueAtMs = Math.max(atMs, history.answeredAtMs(name)) + ANSWER_DELAY_MS_MAX;
    const inTime = events.filter((event) => event.atMs <= dueAtMs);
    const isRunning = inTime.length < events.length && !inTime.some(({ type }) => type === "error" || type === "end");
    const isOpen = history.openLeavesThatMatter(inTime).some((leaf) => leaf.name === name);
    return isRunning && isOpen ? [`the answer to ${name} was not seen in time`] : [];
  });
}

function interruptedWork(events: HandlerEvent[], history: History): string[] {
  if (!ofType(events, "error")[0]?.isSleep) return [];
  const interrupted = history.openLeavesThatMatter(beforeFirstError(events)).filter((leaf) => !isRecorded(leaf));
  return interrupted.map(({ name }) => `the job went to sleep during ${name}`);
}

function successDespiteSleep(events: HandlerEvent[], { succeededIn }: History): string[] {
  const hasSlept = events.some(({ isSleep }) => isSleep);
  return hasSlept && events[0].delivery === succeededIn ? ["the job succeeded in a delivery that went to sleep"] : [];
}

function wrongEnds(events: HandlerEvent[], history: History): string[] {
  const results = ofType(events, "result").filter(({ name }) => isCall(history.instructions.get(name)));
  return results.flatMap(({ name, value }) => {
    if (!history.isAnswered(name)) return [`${name} returned "${value}" while a child was open`];
    const expected = history.childrenOf(name).map(expectedEnd).join(", ");
    return value === expected ? [] : [`${name} returned "${value}" instead of "${expected}"`];
  });
}

function expectedEnd({ name, fate }: Child): string {
  return { succeeds: name, dies: `dead: ${name}`, cancelled: "removed: cancelled" }[fate];
}

/** A cancel frees a job's id. So this leaves out the children that the test cancels, and those that their parent's end may have. */
function repeatedChildren({ children, events }: History): string[] {
  const returned = new Set(ofType(events, "result").map(({ name }) => name));
  const uncancelled = children.filter(({ call, fate }) => returned.has(call) && fate !== "cancelled");
  return uncancelled.filter(({ refs }) => refs.size > 1).map(({ name, refs }) => `${name} ran as ${[...refs].join(" and ")}`);
}
