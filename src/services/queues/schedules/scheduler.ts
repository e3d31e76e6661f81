/**
 * Sets, removes and lists a queue's schedules. A schedule sends a job to the queue repeatedly, by a cron expression or an interval.
 * Each time at which it is due is called a tick, and `tick-appender.ts` sends the job then.
 *
 * A schedule's cost is the bytes per second that it appends, with the accounts that those count against: the token that set the schedule,
 * and that token's issuers. A `Payer` is such an account with its limit. The cost is undefined if the schedule was set without a token.
 *
 * Invariants:
 * - Before a queue has a schedule, it gets its must-run flag, an option in the metadata that makes a node load it without a request.
 * - A change that raises what a token's schedules append stays within that token's limit (`schedule-limits.ts`).
 */

import { RECORD_HEADERS_MAX } from "../../../domain/limits.ts";
import type { GrowthGate } from "../../../domain/memory/growth-gate.ts";
import type { NewRecord } from "../../../engine/records/record.ts";
import { invalidBody, PicoError } from "../../../lib/errors.ts";
import { KIB, MIB } from "../../../lib/units.ts";
import { isCompacted } from "../../../metadata/commands/stream-options.ts";
import { JOB_HEADERS, PRIORITY_RANGE, parsePriority } from "../../../wire/jobs.ts";
import { MESSAGE_HEADERS, TICK_HEADERS } from "../../../wire/queue-settings.ts";
import { quoteInput } from "../../../wire/quote-input.ts";
import type { Payer } from "../../auth/account.ts";
import { streamsOf } from "../../cluster/units.ts";
import { sizeOf } from "../../topics/segments/merge-runs.ts";
import type { QueueContext } from "../core/context.ts";
import type { Schedule, ScheduleInput, ScheduleRequest } from "../definitions/queue-service.ts";
import { headerText } from "../definitions/record-headers.ts";
import { tickAfter, ticksPerSecond } from "../definitions/schedule-timing.ts";
import type { ScheduleCost, StoredSchedule } from "../state/format/record.ts";
import { type Definition, isSameDefinition, toDefinition, toSchedule, toTickRecord } from "./schedule-definition.ts";
import { checkRoom, findPayersWithIncrease, type Rates, type ScheduleLimits, sumRates } from "./schedule-limits.ts";

export const SCHEDULES_MAX = 10_000;
export const MESSAGE_BYTES_MAX = 64 * KIB;
const TOTAL_BYTES_MAX = 16 * MIB;
const RESERVED_HEADERS: readonly string[] = [...Object.values(TICK_HEADERS), ...Object.values(MESSAGE_HEADERS)];

export class Scheduler {
  constructor(
    private readonly context: QueueContext,
    private readonly limits: ScheduleLimits,
    private readonly growth: GrowthGate,
  ) {}

  /**
   * Creates or replaces a schedule, and resolves once that is durable. `payers` are the accounts of the caller's token, with their limits.
   */
  async put(input: ScheduleRequest, payers: readonly Payer[]): Promise<Schedule & { readonly isNew: boolean }> {
    this.#checkJob(input.record);
    const result = await this.limits.withTenantLock(payers, () => this.#checkAndPut(input, payers));
    await this.context.store();
    return result;
  }

  async #checkAndPut(request: ScheduleRequest, payers: readonly Payer[]): Promise<Schedule & { readonly isNew: boolean }> {
    const { name, timing, record, replaces } = request;
    const { state, mustRunFlag } = this.context;
    const definition = toDefinition({ name, timing, record });
    // Only a new schedule takes more memory, so only that is rejected if the node is short of it.
    if (!state.schedules.byName.has(name)) this.growth.check(`schedule ${quoteInput(name)}`);
    const cost = await this.#checkCost(definition, payers);
    // `setFor` stores the must-run flag, and then runs the function. A queue that already has a schedule has the flag.
    const isFirst = state.schedules.byName.size === 0;
    const put = (): Schedule & { readonly isNew: boolean } => {
      if (replaces !== undefined) this.#checkUnchanged(replaces, definition);
      return this.#putInState(definition, cost);
    };
    return isFirst ? mustRunFlag.setFor(put) : put();
  }

  /** A call that is repeated after a lost response finds its own change, which is no conflict. */
  #checkUnchanged(expected: ScheduleInput, wanted: Definition): void {
    const current = this.context.state.schedules.byName.get(wanted.name);
    if (current !== undefined && (isSameDefinition(current, toDefinition(expected)) || isSameDefinition(current, wanted))) return;
    throw new PicoError("conflict", `schedule ${quoteInput(wanted.name)} was changed or deleted at the same time; try again`);
  }

  #putInState(definition: Definition, cost: ScheduleCost | undefined): Schedule & { readonly isNew: boolean } {
    const { state, nowMs } = this.context;
    const { byName } = state.schedules;
    const { name, timing } = definition;
    this.#checkCapacity(definition);
    const before = byName.get(name);
    const lastAtMs = before?.lastAtMs ?? null;
    // A schedule with unchanged timing keeps its next tick. Otherwise a program that sets it at every start could put it off forever. With
    // new timing, the next tick follows both now and the last tick sent (`lastAtMs`), which is later if the clock has been set back.
    const keepsTime = before !== undefined && Bun.deepEquals(before.timing, timing);
    const nextAtMs = keepsTime ? before.nextAtMs : tickAfter(timing, Math.max(nowMs(), lastAtMs ?? 0));
    const put: StoredSchedule = { ...definition, nextAtMs, lastAtMs, ...(cost !== undefined && { cost }) };
    if (!Bun.deepEquals(before, put)) state.schedules.change({ put });
    return { ...toSchedule(put), lastRun: state.schedules.lastRuns.get(name), isNew: before === undefined };
  }

  /** Returns the cost to store with the schedule. Throws if that would take a token above its limit. */
  async #checkCost(definition: Definition, payers: readonly Payer[]): Promise<ScheduleCost | undefined> {
    const { state, queueId } = this.context;
    const accounts = payers.map(({ account }) => account);
    const before = state.schedules.byName.get(definition.name);
    const costBefore = before === undefined ? undefined : this.#costBefore(before, accounts);
    // An unchanged schedule still counts against the token that set it, even if another token sets it now. That skips the check below, so
    // if the cost moved to the caller, two tokens could get around their limits by passing schedules to each other.
    if (before !== undefined && isSameDefinition(before, definition)) return costBefore;
    const cost = this.#costOf(definition, accounts);
    if (cost === undefined) return undefined;
    const payersWithIncrease = findPayersWithIncrease(payers, costBefore, cost.bytesPerSec);
    if (payersWithIncrease.length === 0) return cost;
    const otherQueues = await this.limits.ratesOutside(queueId, accounts);
    const otherSchedules = [...otherQueues, this.ratesOf(accounts, definition.name)];
    for (const payer of payersWithIncrease) checkRoom(payer, cost.bytesPerSec, otherSchedules);
    return cost;
  }

  /**
   * Returns the cost of an existing schedule that the caller, whose accounts are `accounts`, is about to set again:
   * - If the token that set it is still valid, this is the stored cost.
   * - If it was set without a token, or with one that has been revoked, it counts as already being the caller's. Setting it again is then
   *   no increase, and works even if the caller is above its limit.
   * - If the caller has no token either, the stored cost stays.
   */
  #costBefore(schedule: StoredSchedule, accounts: readonly string[]): ScheduleCost | undefined {
    const hasToken = schedule.cost !== undefined && !this.limits.isOrphaned(schedule.cost);
    return hasToken ? schedule.cost : (this.#costOf(schedule, accounts) ?? schedule.cost);
  }

  /**
   * Returns the bytes per second that the schedule appends, or undefined if there is no token to charge. The headers that a tick adds count
   * too, or empty jobs would be free.
   */
  #costOf(definition: Definition, accounts: readonly string[]): ScheduleCost | undefined {
    if (accounts.length === 0) return undefined;
    const tickBytes = sizeOf(toTickRecord(this.context, definition, this.context.nowMs()));
    return { accounts, bytesPerSec: tickBytes * ticksPerSecond(definition.timing) };
  }

  /** Returns what this queue's schedules append for each of the accounts. */
  ratesOf(accounts: readonly string[], exceptName: string | null = null): Rates {
    const counted = this.context.state.schedules.byName.values().filter(({ name }) => name !== exceptName);
    const costs = counted.map(({ cost }) => cost);
    return sumRates(costs, accounts);
  }

  #checkCapacity({ name, sizeBytes }: Definition): void {
    const others = [...this.context.state.schedules.byName.values()].filter((other) => other.name !== name);
    const totalBytes = others.reduce((sum, other) => sum + other.sizeBytes, sizeBytes);
    if (others.length < SCHEDULES_MAX && totalBytes <= TOTAL_BYTES_MAX) return;
    throw new PicoError("conflict", `a queue can have ${SCHEDULES_MAX} schedules with ${TOTAL_BYTES_MAX} bytes of messages; delete some`);
  }

  /** Throws if the source would reject the job. Ticks are appended in batches, so one bad job would block the other schedules too. */
  #checkJob(record: NewRecord): void {
    const { view, state } = this.context;
    const { key, headers } = record;
    const sizeBytes = sizeOf(record);
    // Leave room for the headers that the queue itself may add.
    const headersMax = RECORD_HEADERS_MAX - RESERVED_HEADERS.length;
    const reserved = headers.find(({ name }) => RESERVED_HEADERS.includes(name));
    if (reserved !== undefined) throw invalidBody(`a schedule cannot set the header ${reserved.name}; leave it out`);
    // A fair queue makes a job with an invalid priority a dead letter, which would happen at every tick.
    const priority = headerText(record, JOB_HEADERS.priority);
    if (priority !== null && parsePriority(priority) === null) {
      throw invalidBody(`header ${JOB_HEADERS.priority} must be ${PRIORITY_RANGE}; it is ${quoteInput(priority)}`);
    }
    if (headers.length > headersMax) throw invalidBody(`the message has ${headers.length} headers, a schedule's limit is ${headersMax}`);
    if (sizeBytes > MESSAGE_BYTES_MAX) throw invalidBody(`the message has ${sizeBytes} bytes, a schedule's limit is ${MESSAGE_BYTES_MAX}`);
    const needsKey = streamsOf(view, state.config.settings.source).some(({ settings }) => isCompacted(settings));
    if (needsKey && key === null) throw invalidBody("the queue's source is compacted, so the message needs a key");
  }

  /** Returns whether the schedule existed. It waits for `store` even if not, because an earlier removal may not be durable yet. */
  async remove(name: string): Promise<boolean> {
    const { state, store } = this.context;
    const exists = state.schedules.byName.has(name);
    if (exists) state.schedules.change({ remove: name });
    await store();
    return exists;
  }

  /** Lists the schedules by name, starting with the name `from`. It waits for `store`, so that it shows nothing that a crash could undo. */
  async list(from: string, limit: number): Promise<Schedule[]> {
    const { byName, lastRuns } = this.context.state.schedules;
    const found = [...byName.values()].filter(({ name }) => name >= from);
    found.sort((left, right) => (left.name < right.name ? -1 : 1));
    const page = found.slice(0, limit).map((schedule) => ({ ...toSchedule(schedule), lastRun: lastRuns.get(schedule.name) }));
    await this.context.store();
    return page;
  }
}
