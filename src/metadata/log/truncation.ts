/**
 * Truncates the command log below the stored snapshot. Recent rows, and rows that a live node has not applied, are retained so
 * that no live node has to restart. Beyond a hard cap the older half is dropped regardless. The row at the snapshot's index is
 * always retained, because the loader uses it to verify that the log matches the snapshot.
 *
 * Known limit: the log is truncated without waiting for a mirror that cannot keep up.
 */
import type { SqlStore } from "../../io/sql/sql-store.ts";
import type { LiveNodes } from "../state/live-nodes.ts";

/** Log rows younger than this survive truncation. */
export const LOG_KEEP_MS = 10 * 60_000;
/** Beyond this many rows, truncation also drops recent rows and rows that a slow node has not applied. */
export const LOG_ROWS_MAX = 200_000;

export class LogTruncation {
  readonly #store: SqlStore;
  readonly #nodes: LiveNodes;

  constructor(options: { readonly store: SqlStore; readonly nodes: LiveNodes }) {
    this.#store = options.store;
    this.#nodes = options.nodes;
  }

  /** Deletes eligible rows and returns their count. `storedIndex` is the last known index of the stored snapshot. */
  async truncate(storedIndex: number, span: { readonly first: number; readonly head: number }): Promise<number> {
    const applied = this.#nodes.appliedByAll(await this.#store.readHeartbeats());
    const upTo = storedIndex - 1;
    if (upTo < span.first) return 0;
    if (span.head - span.first >= LOG_ROWS_MAX) return this.#store.truncateLog(Math.min(upTo, span.head - LOG_ROWS_MAX / 2), 0);
    return this.#store.truncateLog(Math.min(upTo, applied), LOG_KEEP_MS);
  }
}
