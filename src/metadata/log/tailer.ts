/**
 * Reads the command log and applies it row by row.
 *
 * Invariants:
 * - Rows are applied in index order. A missing row stops the tailer with an error; it is never skipped.
 * - Rows are applied only while the log still contains the last applied row with the same row id. A log that is shorter or has
 *   diverged stops the tailer. Everything that uses the state must then stop too, and delete nothing.
 * - An error while decoding or applying a row stops the tailer permanently, and the state is not used again.
 */

import { LOG_PAGE_ROWS } from "../../domain/limits.ts";
import type { LogPage, LogRow, SqlStore } from "../../io/sql/sql-store.ts";
import type { Clock } from "../../lib/clock.ts";
import { isPicoError, messageOf, PicoError } from "../../lib/errors.ts";
import { apply, type CommandRow, isRepeat } from "../apply/apply.ts";
import type { Outcome } from "../commands/command.ts";
import { decodeBatch } from "../commands/command-format.ts";
import type { MetadataState } from "../tables/state.ts";

/** How long a catch-up waits for the database before it fails with `unavailable`. */
export const CATCH_UP_WAIT_MS = 5000;

export interface LogTailerOptions {
  readonly store: SqlStore;
  readonly state: MetadataState;
  readonly clock: Clock;
  /** Called after each applied row, unless the row duplicates a batch. An error from it is fatal. */
  readonly onApplied: (row: CommandRow, outcomes: readonly Outcome[]) => void;
  /** Called once everything that was in the log at monotonic time `atMs` has been applied. Must not throw. */
  readonly onRead: (atMs: number) => void;
  /** Called once if the tailer stops because of an error. */
  readonly onFatal: (error: unknown) => void;
}

export class LogTailer {
  readonly #options: LogTailerOptions;
  /** The read in progress, and the follow-up read shared by callers that arrived after it started. */
  #current: Promise<void> | null = null;
  #next: Promise<void> | null = null;
  #isStopped = false;
  #span = { first: 1, head: 0 };
  #readMs = Number.NEGATIVE_INFINITY;

  constructor(options: LogTailerOptions) {
    this.#options = options;
  }

  /** Lowest and highest index in the log as last read. */
  get span(): { readonly first: number; readonly head: number } {
    return this.#span;
  }

  /** Monotonic start time of the last read that reached the head of the log. */
  get readMs(): number {
    return this.#readMs;
  }

  /** Applies at least everything that is in the log at the time of this call. Propagates database errors. */
  read(): Promise<void> {
    if (this.#next !== null) return this.#next;
    if (this.#current === null) return this.#begin();
    const begin = () => {
      this.#next = null;
      return this.#begin();
    };
    this.#next = this.#current.then(begin, begin);
    return this.#next;
  }

  /** Like `read`, but with a timeout. Rejects with `unavailable` if the database fails or does not respond in time. */
  async catchUp(): Promise<void> {
    if (this.#isStopped) throw new PicoError("unavailable", "the metadata log has stopped", { retryAfterSeconds: 1 });
    const { clock } = this.#options;
    await new Promise<void>((resolve, reject) => {
      const fail = (reason: string, cause?: unknown) =>
        reject(new PicoError("unavailable", `cannot read the head of the metadata log: ${reason}`, { retryAfterSeconds: 1 }, cause));
      const timer = clock.schedule(CATCH_UP_WAIT_MS, () => fail(`the database did not respond within ${CATCH_UP_WAIT_MS} ms`));
      this.read()
        .then(resolve, (error) => fail(messageOf(error), error))
        .finally(() => timer.cancel());
    });
    if (this.#isStopped) throw new PicoError("unavailable", "the metadata log has stopped", { retryAfterSeconds: 1 });
  }

  /**
   * Accepts a row that this node just inserted. Usually it directly follows the last applied row and is applied without a read.
   * Otherwise a read fetches it along with the rows before it, or detects that the log has diverged.
   */
  offer(row: LogRow, previousRowId: string): void {
    if (this.#isStopped) return;
    const { state } = this.#options;
    if (row.index === state.appliedIndex + 1 && previousRowId === state.appliedRowId) this.#applyRow(row);
    else if (row.index <= state.appliedIndex)
      this.#stop(lostHistoryError(this.#options.store, row.index, "was already applied with a different row id"));
    // If the read fails, the next poll retries it.
    else this.read().catch(() => undefined);
  }

  stop(): void {
    this.#isStopped = true;
  }

  #begin(): Promise<void> {
    const current = this.#readToHead().finally(() => {
      if (this.#current === current) this.#current = null;
    });
    this.#current = current;
    return current;
  }

  async #readToHead(): Promise<void> {
    const { store, state, clock } = this.#options;
    const beganMs = clock.monotonicMs();
    for (let isMore = true; isMore && !this.#isStopped; ) {
      const after = state.appliedIndex;
      const afterRowId = state.appliedRowId;
      const page = await store.readLog(after, LOG_PAGE_ROWS);
      if (page.head < after) return this.#stop(lostHistoryError(store, after, `is missing: the log ends at ${page.head}`));
      if (page.first > after + 1) return this.#stop(fellBehindError(after, page));
      // A truncated row cannot be compared.
      if (page.first <= after && page.previousRowId !== afterRowId) {
        const fault = page.previousRowId === null ? "is missing" : `is now ${page.previousRowId}, ${afterRowId} was applied`;
        return this.#stop(lostHistoryError(store, after, fault));
      }
      this.#span = { first: page.first, head: page.head };
      for (const row of page.rows) if (!this.#isStopped) this.#handleRow(row);
      isMore = page.rows.length > 0 && state.appliedIndex < page.head;
    }
    if (this.#isStopped) return;
    this.#readMs = beganMs;
    this.#options.onRead(beganMs);
  }

  #handleRow(row: LogRow): void {
    const { store, state } = this.#options;
    // Already applied by `offer` while the page was being read.
    if (row.index < state.appliedIndex) return;
    if (row.index === state.appliedIndex) {
      if (row.rowId !== state.appliedRowId)
        this.#stop(lostHistoryError(store, row.index, `is now ${row.rowId}, ${state.appliedRowId} was applied`));
      return;
    }
    if (row.index !== state.appliedIndex + 1) {
      this.#stop(
        new PicoError("corrupt", `the command log in ${store.description} has no row ${state.appliedIndex + 1}`, { where: "command log" }),
      );
    } else {
      this.#applyRow(row);
    }
  }

  #applyRow(row: LogRow): void {
    const { state, onApplied } = this.#options;
    try {
      const batch = decodeBatch(row.payload, `command log row ${row.index}`);
      const { index, atMs, rowId, proposer } = row;
      const commandRow = { index, atMs, rowId, proposer, batch: row.batch, ...batch };
      const isRepeated = isRepeat(state, commandRow);
      const outcomes = apply(state, commandRow);
      if (!isRepeated) onApplied(commandRow, outcomes);
    } catch (error) {
      this.#stop(error);
    }
  }

  #stop(error: unknown): void {
    if (this.#isStopped) return;
    this.#isStopped = true;
    this.#options.onFatal(error);
  }
}

/** Whether the error means that the database lost rows that this or another node had applied. */
export function isLostHistory(error: unknown): boolean {
  return isPicoError(error, "corrupt") && error.details.where === LOST_HISTORY;
}

/** The `where` detail of such an error. */
export const LOST_HISTORY = "history of the command log";

function lostHistoryError(store: SqlStore, index: number, fault: string): PicoError {
  return new PicoError(
    "corrupt",
    `the command log in ${store.description} does not match what this node applied: row ${index} ${fault}. ` +
      "The database was rolled back or replaced; nothing was deleted. Restore its latest state, then restart the node",
    { where: LOST_HISTORY, index },
  );
}

function fellBehindError(applied: number, page: LogPage): PicoError {
  return new PicoError(
    "fenced_node",
    `this node fell behind the command log: row ${applied + 1} is truncated, and the log now starts at ${page.first}; restart the node to load the snapshot`,
    { applied, first: page.first },
  );
}
