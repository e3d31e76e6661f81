/**
 * Loads the state from the stored snapshot and verifies it. The row count and checksum must match the snapshot's head, and the
 * log must contain the row that the head refers to. Any mismatch throws `corrupt`, so a missing row is never mistaken for a
 * deleted entry.
 */

import type { SnapshotHead, SqlStore } from "../../io/sql/sql-store.ts";
import { PicoError } from "../../lib/errors.ts";
import { decodeRow } from "../state/state-format.ts";
import { type HashedRows, RowSum } from "../state/state-hash.ts";
import { MetadataState } from "../tables/state.ts";

/** Attempts to load a snapshot while other nodes keep replacing it and truncating the log. */
const READ_TRIES_MAX = 5;

export interface SnapshotProgress {
  readonly loadedCount: number;
  readonly rowCount: number;
}

/** Returns the state at the snapshot's index, or an empty state if there is no snapshot. Throws `corrupt` or `incompatible`. */
export async function loadState(store: SqlStore, onProgress?: (progress: SnapshotProgress) => void): Promise<MetadataState> {
  for (let tries = 1; ; tries++) {
    const state = new MetadataState();
    let loadedCount = 0;
    const head = await store.readSnapshot((rows, { rowCount }) => {
      for (const { key, value } of rows) state.load(key, value, decodeRow(key, value));
      loadedCount += rows.length;
      onProgress?.({ loadedCount, rowCount });
    });
    assertIntact(store, head, state.hash());
    state.loaded(head.index, head.rowId);
    if (head.index === 0) return state;
    const { first, previousRowId } = await store.readLog(head.index, 1);
    if (previousRowId === head.rowId) return state;
    // The row at the newest snapshot's index is never truncated.
    const isReplaced = previousRowId === null && first > head.index;
    if (!isReplaced || tries >= READ_TRIES_MAX) throw logMismatchError(store, head, previousRowId);
  }
}

/** Reads and verifies all rows of the stored snapshot, and returns its head. Throws `corrupt`. */
export async function verifySnapshot(store: SqlStore): Promise<SnapshotHead> {
  const sum = new RowSum();
  const head = await store.readSnapshot((rows) => {
    for (const { key, value } of rows) sum.add(key, value);
  });
  assertIntact(store, head, sum);
  return head;
}

/** Returns the head of the stored snapshot, and reads only the first page of its rows. */
export async function readSnapshotHead(store: SqlStore): Promise<SnapshotHead> {
  const stop = new Error("only the head is needed");
  let found: SnapshotHead | null = null;
  try {
    return await store.readSnapshot((_, head) => {
      found = head;
      throw stop;
    });
  } catch (error) {
    if (error !== stop || found === null) throw error;
    return found;
  }
}

function assertIntact(store: SqlStore, head: SnapshotHead, found: HashedRows): void {
  if (found.rowCount === head.rowCount && found.rowSum === head.rowSum) return;
  throw new PicoError(
    "corrupt",
    `the metadata snapshot in ${store.description} is corrupt: expected ${head.rowCount} rows with sum ${head.rowSum.toString(16)}, ` +
      `found ${found.rowCount} with sum ${found.rowSum.toString(16)}; restore the database from a backup`,
    { where: "metadata snapshot", expected: head.rowCount, found: found.rowCount, hasRemedy: true },
  );
}

/** The error for a log that differs from, or is older than, the one that the snapshot was built from. */
function logMismatchError(store: SqlStore, head: SnapshotHead, rowId: string | null): PicoError {
  return new PicoError(
    "corrupt",
    `the command log in ${store.description} does not match its snapshot: row ${head.index} is ${rowId ?? "missing"}, ` +
      `expected ${head.rowId}; restore the log and the snapshot together`,
    { where: "command log", index: head.index, hasRemedy: true },
  );
}
