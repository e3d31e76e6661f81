/** The last hour of the active groups, queues or streams, in memory. */
import { SAMPLE_INTERVAL_MS } from "./coordinator-sampler.ts";

const KEPT_MS = 3_600_000;
const TREND_MS = 300_000;
/** `growing` compares three parts of a series. */
const TREND_ROWS_MIN = 3;
/** The place of a queue's age among its values. An age rises even if nothing happens, so that does not count as a change. */
const AGE_INDEX = 3;

/** The time, and then the values. The first value is the one whose growth matters. */
export type HistoryRow = [atMs: number, first: number, ...others: number[]];

export class History {
  /** The series that changed longest ago comes first. */
  readonly #series = new Map<string, { readonly rows: HistoryRow[]; readonly changedAtMs: number }>();

  constructor(private readonly seriesMax: number) {}

  names(): string[] {
    return [...this.#series.keys()];
  }

  rowsOf(name: string): HistoryRow[] {
    return this.#series.get(name)?.rows ?? [];
  }

  /**
   * A series begins with a value above zero, and ends an hour after its last. If there is no room, it replaces one that has stood still,
   * such as that of an abandoned group.
   */
  add(name: string, row: HistoryRow): void {
    const [atMs, ...values] = row;
    const rows = this.rowsOf(name);
    const [, ...previous] = rows.at(-1) ?? [];
    rows.push(row);
    if (values.every((value, at) => at === AGE_INDEX || value === (previous[at] ?? 0))) return;
    if (!this.#series.delete(name) && this.#series.size === this.seriesMax) {
      const [oldest] = this.#series;
      if (oldest === undefined || atMs - oldest[1].changedAtMs < TREND_MS) return;
      this.#series.delete(oldest[0]);
    }
    this.#series.set(name, { rows, changedAtMs: atMs });
  }

  expire(atMs: number): void {
    for (const [name, { rows }] of this.#series) {
      while (atMs - (rows[0]?.[0] ?? atMs) > KEPT_MS) rows.shift();
      if (rows.every((row) => row.every((value, at) => at === 0 || value === 0))) this.#series.delete(name);
    }
  }

  /** Whether `growing` would list the series if it grew. `value` is its latest first value, and nothing has grown to 0. */
  isTrendKnown(name: string, value: number): boolean {
    return value === 0 || this.rowsOf(name).length >= TREND_ROWS_MIN;
  }

  /** Compares the lowest values in each third of the last minutes, so that a backlog that keeps being cleared does not count. */
  growing(nowMs: number): { name: string; value: number; perMinute: number }[] {
    return this.names().flatMap((name) => {
      const rows = this.rowsOf(name).filter(([atMs]) => nowMs - atMs <= TREND_MS);
      const third = rows.length / 3;
      const lowest = (part: number): number => Math.min(...rows.slice(part * third, (part + 1) * third).map(([, value]) => value));
      const [[fromMs, from] = [0, 0], [toMs, value] = [0, 0]] = [rows[0], rows.at(-1)];
      const isGrowing = nowMs - toMs < 3 * SAMPLE_INTERVAL_MS && value > from && lowest(0) < lowest(1) && lowest(1) < lowest(2);
      return isGrowing ? [{ name, value, perMinute: ((value - from) * 60_000) / (toMs - fromMs) }] : [];
    });
  }
}
