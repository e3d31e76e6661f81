/**
 * Truncation of the command log below the stored snapshot. Rows that are young, or that a live node has
 * not applied, stay, so that nobody who lives has to start again; beyond a hard cap the older half goes too. The row
 * at the snapshot's own index always stays: it proves to a loader that log and snapshot belong together.
 */
import type { SqlStore } from "../../sql/sql-store.ts";
import type { LiveNodes } from "../state/live-nodes.ts";

/** Log rows younger than this survive truncation. */
export const LOG_KEEP_MS = 10 * 60_000;
/** Beyond this many rows truncation spares neither young ones nor those that a slow node has not applied. */
export const LOG_ROWS_MAX = 200_000;

export class LogTruncation {
  readonly #store: SqlStore;
  readonly #nodes: LiveNodes;

  constructor(options: { readonly store: SqlStore; readonly nodes: LiveNodes }) {
    this.#store = options.store;
    this.#nodes = options.nodes;
  }

  /** Removes what may go; returns how many rows went. `storedIndex`: of the snapshot, as far as this node knows. */
  async truncate(storedIndex: number, span: { readonly first: number; readonly head: number }): Promise<number> {
    const applied = this.#nodes.appliedByAll(await this.#store.readHeartbeats());
    const upTo = storedIndex - 1;
    if (upTo < span.first) return 0;
    if (span.head - span.first >= LOG_ROWS_MAX) return this.#store.truncateLog(Math.min(upTo, span.head - LOG_ROWS_MAX / 2), 0);
    return this.#store.truncateLog(Math.min(upTo, applied), LOG_KEEP_MS);
  }
}
