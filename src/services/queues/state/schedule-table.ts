/** The stored part of a queue's schedules. Pure. */
import type { LastRun } from "../queue-service.ts";
import type { ScheduleChange, StoredSchedule, TickBatch } from "./format/record.ts";

const SNAPSHOT_ROWS = 50;

export class ScheduleTable {
  readonly #byName = new Map<string, StoredSchedule>();
  readonly #lastRuns = new Map<string, LastRun>();
  #batch: TickBatch = { epoch: 0, ticks: [] };
  #changes: ScheduleChange[] = [];
  /** Caches the earliest next time of all schedules. It is null after a change. */
  #nextDueAtMs: number | null = null;

  get byName(): ReadonlyMap<string, StoredSchedule> {
    return this.#byName;
  }

  /** The last run of each schedule, by name. It is kept apart from the schedule, so that replacing a schedule does not lose it. */
  get lastRuns(): ReadonlyMap<string, LastRun> {
    return this.#lastRuns;
  }

  get batch(): TickBatch {
    return this.#batch;
  }

  get nextDueAtMs(): number {
    this.#nextDueAtMs ??= Math.min(...this.#byName.values().map(({ nextAtMs }) => nextAtMs));
    return this.#nextDueAtMs;
  }

  change(change: ScheduleChange): void {
    this.apply(change);
    this.#changes.push(change);
  }

  apply(change: ScheduleChange): void {
    if ("ran" in change) {
      this.#lastRuns.set(change.ran.name, change.ran.run);
      return;
    }
    this.#nextDueAtMs = null;
    if ("put" in change) this.#byName.set(change.put.name, change.put);
    else if ("remove" in change) {
      this.#byName.delete(change.remove);
      this.#lastRuns.delete(change.remove);
    } else if ("batch" in change) this.#batch = change.batch;
    else {
      const schedule = this.#byName.get(change.advance.name);
      if (schedule !== undefined) this.#byName.set(schedule.name, { ...schedule, ...change.advance });
    }
  }

  takeChanged(): readonly ScheduleChange[] {
    return this.#changes.splice(0);
  }

  *snapshot(): Generator<ScheduleChange[]> {
    if (this.#batch.epoch > 0) yield [{ batch: this.#batch }];
    const rows: ScheduleChange[] = [];
    for (const put of this.#byName.values()) {
      rows.push({ put });
      if (rows.length === SNAPSHOT_ROWS) yield rows.splice(0);
    }
    if (rows.length > 0) yield rows;
    if (this.#lastRuns.size > 0) yield Array.from(this.#lastRuns, ([name, run]) => ({ ran: { name, run } }));
  }
}
