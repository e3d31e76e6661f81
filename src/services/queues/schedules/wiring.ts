/** Opens a queue's schedules, and defines their background task and calls. */
import type { GrowthGate } from "../../../domain/memory/growth-gate.ts";
import type { Logger } from "../../../lib/telemetry/log.ts";
import type { Payer } from "../../auth/account.ts";
import type { CallKinds } from "../core/calls.ts";
import type { QueueContext } from "../core/context.ts";
import { NEVER, type QueueTask, REVISIT_MS } from "../core/task.ts";
import type { ScheduleRequest } from "../definitions/queue-service.ts";
import type { ScheduleLimits } from "./schedule-limits.ts";
import { Scheduler } from "./scheduler.ts";
import { TickAppender } from "./tick-appender.ts";

export interface SchedulesDeps {
  readonly log: Logger;
  readonly growth: GrowthGate;
  readonly scheduleLimits: ScheduleLimits;
  /** In an opened backup, schedules send nothing, so that looking at a queue does not add jobs to it. @default false */
  readonly isOpenedBackup?: boolean | undefined;
}

export type Schedules = ReturnType<typeof openSchedules>;

/** `loadWaitMs` is how long a due schedule has been waiting for this load of the queue. It is 0 unless the queue was unloaded. */
export function openSchedules(context: QueueContext, deps: SchedulesDeps, loadWaitMs: number) {
  const scheduler = new Scheduler(context, deps.scheduleLimits, deps.growth);
  const ticks = deps.isOpenedBackup === true ? null : new TickAppender(context, deps.scheduleLimits, deps.log, loadWaitMs);
  return { table: context.state.schedules, scheduler, ticks };
}

/**
 * Sends the job of each schedule that is due. That must happen even if no client uses the queue. So a queue with a schedule stays in
 * memory, and a node loads it after a restart without a request (`loadAtStart`). The queue's description shows why a send has failed
 * (`stall`).
 */
export const sendTicks: QueueTask<Schedules> = {
  needs: ({ table }) => (table.byName.size > 0 ? "loadAtStart" : "nothing"),
  stall: ({ ticks }) => ticks?.failure ?? null,
  react: ({ ticks }, nowMs) => (ticks?.poll() ?? NEVER) - nowMs,
  dueWhileUnloaded({ table, ticks }, nowMs) {
    if (ticks === null) return NEVER;
    return ticks.failure === null ? table.nextDueAtMs - nowMs : REVISIT_MS;
  },
};

export function defineScheduleCalls({ defineUrgent, defineChange, defineRead }: CallKinds<{ readonly schedules: Schedules }>) {
  return {
    put: defineChange("putSchedule", ({ schedules }, values: [ScheduleRequest, readonly Payer[]]) => schedules.scheduler.put(...values)),
    delete: defineChange("deleteSchedule", ({ schedules }, [name]: [string]) => schedules.scheduler.remove(name)),
    list: defineRead("schedules", ({ schedules }, [from, limit]: [string, number]) => schedules.scheduler.list(from, limit)),
    rates: defineUrgent("scheduleRates", async ({ schedules }, [accounts]: [string[]]) => schedules.scheduler.ratesOf(accounts)),
  };
}
