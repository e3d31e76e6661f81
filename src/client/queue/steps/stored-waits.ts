/** Runs a `sleep` or a `waitFor`: it stores the start, waits for a signal or the deadline, and stores the end if the time has run out. */
import type { Operation } from "./core/operation.ts";
import { checkOutsideSteps, recordLimitError, toWaitMs } from "./core/step-checks.ts";
import { type KnownStep, resultOf, type StepResult } from "./core/step-records.ts";
import type { NewStep } from "./records/step-log.ts";
import type { ScheduledSteps, StepScheduler } from "./scheduling/step-scheduler.ts";

/**
 * Once a job has more than this many signals that came before their waits, a wait whose signal has come stores no start record. Such a job
 * is probably collecting the results of its children, and each start would cost a write and count against its limit on records.
 */
const EARLY_SIGNALS_WITH_STARTS_MAX = 50;

export interface WaitHost extends ScheduledSteps {
  readonly scheduler: StepScheduler;
}

export async function runWait(host: WaitHost, wait: Operation, type: "wait" | "sleep", ms: number): Promise<StepResult> {
  const { records, store, scheduler } = host;
  const { name } = wait;
  const wholeMs = toWaitMs(name, ms);
  const start = records.find("start", name) ?? (await storeStart(host, wait, { type, name, ms: wholeMs }));
  if (records.find("end", name) === undefined) await scheduler.waitUntilOver(wait, start.atMs + (start.ms ?? 0));
  return resultOf(start, records.find("end", name) ?? (await store.store(wait, { type: "elapsed", name })));
}

/**
 * Stores the start record of a wait, and returns it. That is done even if the wait's signal has already come. The result is then ordered by
 * the start record, so a replay does not return it earlier than this delivery did.
 *
 * In three cases, no start is stored for such a signal, and the signal's record is returned instead:
 * - A worker of 0.6.0, which stored no such start, may have passed this wait. A new `resultIndex` could change the winner of a race.
 * - The job has many signals that came before their waits.
 * - The job has no room for another record.
 */
async function storeStart({ records, order, budget, store }: WaitHost, wait: Operation, start: NewStep): Promise<KnownStep> {
  const signal = records.find("end", wait.name);
  if (signal !== undefined && records.hasRecordWithoutSeenAfter(signal.index) && order.isReplaying) return signal;
  if (signal !== undefined && records.earlySignalCount > EARLY_SIGNALS_WITH_STARTS_MAX) return signal;
  checkOutsideSteps(wait);
  if (budget.reserve(wait)) return store.store(wait, start);
  if (signal === undefined) throw recordLimitError(wait.name);
  return signal;
}
