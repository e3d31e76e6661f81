/**
 * Sends the jobs of a queue's schedules. A tick is a time at which a schedule is due, and each tick appends one job to the queue's
 * source (`core/batch-appender.ts` makes that happen exactly once). If a schedule has missed several ticks, as during an outage, only
 * the latest is sent.
 *
 * The base class calls the methods here in this order:
 *
 * 1. `nextBatch` puts the due ticks into the state as a batch, which is then stored. So a crash cannot lose them.
 * 2. `append` sends their jobs. The batch's `epoch` is its unique, rising number, by which the source recognizes a repeated append.
 * 3. `remove` empties the batch in the state.
 */
import { isPicoError, type PicoError } from "../../../lib/errors.ts";
import type { Logger } from "../../../lib/telemetry/log.ts";
import { toRejection } from "../../../wire/error-table.ts";
import type { Producer } from "../../cluster/cluster-streams.ts";
import { sizeOf } from "../../topics/segments/merge-runs.ts";
import { BatchAppender } from "../core/batch-appender.ts";
import type { QueueContext } from "../core/context.ts";
import { latestTick, tickAfter } from "../definitions/schedule-timing.ts";
import type { TickBatch } from "../state/format/record.ts";
import { toTickRecord } from "./schedule-definition.ts";
import type { ScheduleLimits } from "./schedule-limits.ts";

const BATCH_TICKS = 100;
const RETRY_MS = 500;

export class TickAppender extends BatchAppender<TickBatch> {
  /** A schedule whose interval is shorter than a write takes skips ticks all the time, so only the first skip after a load is logged. */
  #hasLoggedSkip = false;
  /**
   * A node that is short of memory unloads queues, and a queue may then have to wait for its load although a tick is due. This is the
   * period of that wait. It is no outage, so the ticks in it are all sent rather than skipped.
   */
  readonly #loadWait: { readonly fromMs: number; readonly untilMs: number };

  constructor(
    context: QueueContext,
    private readonly limits: ScheduleLimits,
    private readonly log: Logger,
    loadWaitMs: number,
  ) {
    super(context, `pico-schedules-${context.queueId}`, RETRY_MS);
    const untilMs = context.nowMs();
    this.#loadWait = { fromMs: Math.floor(untilMs - loadWaitMs), untilMs };
  }

  /**
   * Starts to send the ticks that are due. Returns the time of the next tick, at which to call it again. During an append it returns
   * infinity, since no further batch can begin before that has ended.
   */
  poll(): number {
    this.start();
    return this.appending === null ? this.context.state.schedules.nextDueAtMs : Number.POSITIVE_INFINITY;
  }

  protected get isDue(): boolean {
    const { batch, byName, nextDueAtMs } = this.context.state.schedules;
    return batch.ticks.length > 0 || (byName.size > 0 && nextDueAtMs <= this.context.nowMs());
  }

  protected async nextBatch(): Promise<TickBatch> {
    const { state, nowMs } = this.context;
    if (state.schedules.batch.ticks.length === 0) this.#beginBatch(nowMs());
    return state.schedules.batch;
  }

  /** Puts one tick of each due schedule into a new batch, and advances those schedules in the same change of the state. */
  #beginBatch(nowMs: number): void {
    const { schedules, config } = this.context.state;
    const due = [...schedules.byName.values()].filter(({ nextAtMs }) => nextAtMs <= nowMs);
    due.sort((left, right) => left.nextAtMs - right.nextAtMs);
    const ticks = due.slice(0, BATCH_TICKS).map(({ name, timing, nextAtMs }) => {
      // `nextAtMs` is the first tick that has not been sent. `lastAtMs` is the one to send now, which is later if ticks were missed.
      const lastAtMs = latestTick(timing, nextAtMs, this.#skipsUntilMs(nextAtMs, nowMs));
      if (lastAtMs > nextAtMs) this.#logSkip(name, nextAtMs, lastAtMs);
      schedules.change({ advance: { name, lastAtMs, nextAtMs: tickAfter(timing, lastAtMs) } });
      return { name, atMs: lastAtMs };
    });
    // Number the batch, and record how many partitions the source has now.
    const { epoch, partitionCount } = this.newStamp(schedules.batch.epoch, config.settings.source);
    schedules.change({ batch: { epoch, ticks, partitionCount } });
  }

  /**
   * Returns the time up to which ticks count as missed. Of the ticks from `dueMs` to that time, only the last is sent. The time is usually
   * now. But if the schedule was due while the queue waited for its load, only the ticks before that wait count as missed.
   *
   * For example, a schedule ticks every minute, and was due at 10:00. It is now 10:05. After an outage, this returns 10:05, so only that
   * tick is sent. If the queue has been waiting for its load since 10:00, this returns 10:00, so that tick is sent, and later batches send
   * the rest.
   */
  #skipsUntilMs(dueMs: number, nowMs: number): number {
    const { fromMs, untilMs } = this.#loadWait;
    // If the queue did not wait, the period is empty. A tick that was due before the wait began was still due during it.
    const wasDueDuringWait = fromMs < untilMs && dueMs <= untilMs;
    return wasDueDuringWait ? Math.min(nowMs, Math.max(dueMs, fromMs)) : nowMs;
  }

  #logSkip(schedule: string, firstMissedAtMs: number, latestAtMs: number): void {
    if (this.#hasLoggedSkip) return;
    this.#hasLoggedSkip = true;
    const fields = { queue: this.context.queue, schedule, firstMissedAtMs, latestAtMs };
    this.log.info("a schedule missed several ticks, and sends only the latest; send the others yourself if they must run", fields);
  }

  /** Appends the jobs of the batch's ticks, except for schedules that have been deleted since. */
  protected async append({ ticks }: TickBatch, producer: Producer): Promise<void> {
    const { state, cluster } = this.context;
    const sent = ticks.flatMap(({ name, atMs }) => {
      const schedule = state.schedules.byName.get(name);
      return schedule === undefined ? [] : [{ record: toTickRecord(this.context, schedule, atMs), cost: schedule.cost }];
    });
    if (sent.length === 0) return;
    const records = sent.map(({ record }) => record);
    try {
      await cluster.append(state.config.settings.source, records, producer);
    } catch (error) {
      // `fenced` means that the source already has a batch of this queue with a higher number. That happens if a restore has brought back
      // an older state of the queue. Batches are appended in order, so the source got this one before, and nothing is left to do.
      if (isPicoError(error, "fenced")) return;
      throw error;
    }
    // Add the bytes to the usage of the token that set each schedule, if there was one.
    for (const { record, cost } of sent) if (cost !== undefined) this.limits.countTick(cost, sizeOf(record));
  }

  protected remove({ epoch }: TickBatch): void {
    this.context.state.schedules.change({ batch: { epoch, ticks: [] } });
  }

  protected describeFailure(error: PicoError): string {
    return `scheduled messages cannot be sent: ${toRejection(error).message}`;
  }
}
