/** What a row of the table of growth consists of, and what is measured for it. */
import type { Trial } from "./trial.ts";

/** The costs that can be counted, with the titles of their columns. */
export const COUNT_TITLES = {
  requests: "requests",
  puts: "PUTs",
  gets: "GETs",
  writtenBytes: "B written",
  fetchedBytes: "B fetched",
  walBytes: "B of WAL",
  pages: "pages",
  commands: "commands",
  streams: "streams",
} as const;

export type CountName = keyof typeof COUNT_TITLES;
export type Counts = Readonly<Record<CountName, number>>;
export const COUNT_NAMES = Object.keys(COUNT_TITLES) as readonly CountName[];

export interface Row {
  /** The dimension that grows, and after a colon the work, if the dimension has several rows. */
  readonly name: string;
  readonly unit: string;
  /** The smallest size. The row also runs at ten and a hundred times that. */
  readonly size: number;
  /** Further flags of `pico serve`. */
  readonly flags?: readonly string[];
  /** Whether the node and its clients are also watched while they have nothing to do. */
  readonly measuresIdle?: boolean;
  /** Builds the state of this size, and then calls `trial.measure` once. */
  run(trial: Trial, size: number): Promise<void>;
  readonly check?: Check;
}

/** What `test/bench/growth.ci.test.ts` requires of a row. */
export interface Check {
  readonly size: number;
  /** Flags that shrink a cache or a threshold, so that this size outgrows it. */
  readonly flags?: readonly string[];
  /** The most that one unit of work may cost. A count that a timer raises belongs in `limitsAboveIdle`. */
  readonly limits: Partial<Counts>;
  /**
   * Like `limits`, after subtracting an idle run: a second node with the same state, which waits for as long as the work took. That run
   * lacks the timers that only the work starts, so a limit must leave room for those on a slow machine.
   */
  readonly limitsAboveIdle?: Partial<Counts>;
  /** Turns the check off, and says why the row fails it. */
  readonly offBecause?: string;
}
