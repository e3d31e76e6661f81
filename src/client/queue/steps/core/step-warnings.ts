/** The texts of the warnings about a handler that has not failed, but may not do what its author expects. */

const NAMES_SHOWN_MAX = 5;

export function heldRetryWarning(name: string, waits: readonly { readonly name: string }[]): string {
  const problem = `the step ${JSON.stringify(name)} may have lost a race, so it does not run again while the job waits`;
  const remedy = "give it a signal, and abort that once the step is no longer wanted; until then, it is retried on time";
  return `${problem} for ${listOf(waits.map(({ name }) => name))}; ${remedy}`;
}

export function lateRetryWarning(name: string, delayMs: number): string {
  const problem = `the step ${JSON.stringify(name)} may have lost a race, so it runs again only after the handler has been idle for ${delayMs} ms`;
  return `${problem}; give it a signal, and abort that once the step is no longer wanted; until then, it is retried on time`;
}

export function droppedRetryWarning(name: string): string {
  return `the handler has returned before the retry of its failed step ${JSON.stringify(name)}; await each step, or abort its signal`;
}

export function interruptedWorkWarning(waits: readonly { readonly name: string }[], sleepAfterMs: number): string {
  const problem = `the job went to sleep for ${listOf(waits.map(({ name }) => name))} while its handler was still working`;
  const remedy = `put work that takes over ${sleepAfterMs} ms into a step, or raise the worker's sleepAfterMs`;
  return `${problem}; while a wait is open, even one that has lost a race, ${remedy}`;
}

export function lateOperationWarning(name: string): string {
  const problem = `the handler reached ${JSON.stringify(name)} only after it had got later results, so a race may have another winner now`;
  return `${problem}; unless the code has changed, put the slow work before that call into a step, or raise the worker's sleepAfterMs`;
}

export function skippedOperationsWarning(names: readonly string[]): string {
  const problem = `the job goes on without ${listOf(names)}, which an earlier delivery had called by this point`;
  return `${problem}; if its code has changed within a race, that may have another winner now; to prevent that, store the winner in a step`;
}

export function fallbackWarning(name: string, fallbackName: string): string {
  const problem = `the job has run both ${JSON.stringify(name)} and ${JSON.stringify(fallbackName)}`;
  const remedy = "a timer outside a step does not stop it, so put a timeout inside the step's function, and return a value when it expires";
  return `${problem}, although its handler has used only one of them; ${remedy}`;
}

export function unawaitedFailureWarning(name: string, failure: string): string {
  return `the step ${JSON.stringify(name)} has failed after its handler had returned: ${failure}; await each step`;
}

export function unawaitedErrorWarning(failure: string): string {
  return `the handler has ended without awaiting a promise that has failed: ${failure}; await each async function`;
}

export function unawaitedCallWarning(name: string): string {
  const problem = `the handler has returned before its call ${JSON.stringify(name)}, so the children are cancelled or not sent`;
  return `${problem}; await each call, or use send in a step`;
}

export function declinedMessageWarning(next: string, ref: string, failure: string): string {
  const consequence = "it runs by itself once this job has ended, and the later messages of its key wait until then";
  return `${next} does not take job ${ref}: ${failure}; ${consequence}, unless you cancel it`;
}

export function oldNodeWarning(next: string): string {
  return `${next} cannot start, because the queue's node is too old for it; upgrade all nodes, and the job goes on`;
}

export function lostGettersWarning(name: string, getters: readonly string[]): string {
  const problem = `the value of the step ${JSON.stringify(name)} is stored without ${listOf(getters)}, because JSON leaves out getters`;
  return `${problem}; return a plain object with the members that you need`;
}

function listOf(names: readonly string[]): string {
  const shown = names.slice(0, NAMES_SHOWN_MAX).map((name) => JSON.stringify(name));
  const otherCount = names.length - shown.length;
  return otherCount > 0 ? `${shown.join(", ")} and ${otherCount} more` : shown.join(", ");
}

export function expiredIdsWarning(name: string, queue: string, ageMs: number, windowMs: number): string {
  const problem = `the children of the call ${JSON.stringify(name)} may run twice, because a delivery began to send them ${Math.ceil(ageMs)} ms ago`;
  return `${problem}, and the queue ${JSON.stringify(queue)} remembers ids for ${windowMs} ms; raise deduplicationMs there`;
}

export function heldBackWaitWarning(name: string, waitName: string): string {
  const problem = `although ${JSON.stringify(waitName)} has ended, the job waits for the redriven children of ${JSON.stringify(name)}`;
  return `${problem}, because that call had ended first; to go on without them, cancel those children`;
}
