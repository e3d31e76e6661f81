/**
 * Writes incremental snapshots while the state keeps changing. Each write stores the rows changed since the stored snapshot,
 * and the new index, in one transaction, so its cost is proportional to what changed.
 *
 * Invariants:
 * - The dirty set contains every row changed after the stored index, whichever node wrote that snapshot. Rows leave it only up
 *   to an index that is known to be stored.
 * - The rows, their count and their sum are captured synchronously at one index. Entries are immutable, so they can be encoded
 *   later.
 * - A write with an unknown outcome is treated as failed. If it did succeed, the next write loses the compare-and-set, as if
 *   another node had written first. The stored snapshot is then read and verified in full before the next one is built on it.
 * - The stored index never decreases. If it does, the database was rolled back and lacks rows that are no longer marked dirty
 *   here. That throws `corrupt`, and nothing is built on the older snapshot.
 *
 * Known limit: a new lease holder reads the whole snapshot once.
 */

import { RowBuffer } from "../../io/sql/row-buffer.ts";
import type { SnapshotHead, SqlStore } from "../../io/sql/sql-store.ts";
import { type Clock, sleep } from "../../lib/clock.ts";
import { PicoError } from "../../lib/errors.ts";
import { encodeRowValue, type StateRow } from "../state/state-format.ts";
import type { MetadataState } from "../tables/state.ts";
import { readSnapshotHead, verifySnapshot } from "./snapshot-loader.ts";

/** Commands applied between two snapshots. */
export const SNAPSHOT_EVERY_COMMANDS = 1024;
/** This many changed rows make a snapshot due too. One command can change a thousand, and a write holds all of them in memory. */
export const SNAPSHOT_EVERY_ROWS = 4096;

/** Rows encoded before yielding to the event loop. This takes about a millisecond, plus any garbage collection pause. */
const ENCODE_ROWS_MIN = 256;
/** A large snapshot takes larger steps, up to this size. Otherwise rows could change faster than they are stored. */
const ENCODE_ROWS_MAX = 4096;
const ENCODE_STEPS = 8;

export interface SnapshotterOptions {
  readonly store: SqlStore;
  readonly state: MetadataState;
  readonly clock: Clock;
}

interface Capture {
  readonly head: SnapshotHead;
  readonly keys: readonly string[];
  /** The row of each key, or null if it is deleted. */
  readonly rows: readonly (StateRow | null)[];
}

/** Statistics about this node's snapshots, for operators. */
export interface SnapshotStats {
  /** Index of the stored snapshot, as far as this node knows. */
  readonly lastAppliedIndex: number;
  /** Size of the rows that the last snapshot changed, and how long it took to write. */
  readonly lastBytes: number;
  readonly lastDurationMs: number;
  /** Wall-clock time at which the last snapshot finished, or 0 before the first. */
  readonly lastAtMs: number;
  readonly taken: number;
  readonly failed: number;
}

export class Snapshotter {
  readonly #options: SnapshotterOptions;
  /** A lower bound of the stored index. It lags if another node wrote a snapshot or the result of a write was lost. */
  #storedIndex: number;
  /** Commands applied since the last snapshot by any node. */
  #unsavedCommands = 0;
  /** The size of the dirty set after the last `followPeer`, or its smallest size since then. */
  #followedRowCount = 0;

  #last = { lastBytes: 0, lastDurationMs: 0, lastAtMs: 0, taken: 0, failed: 0 };

  /** `storedIndex` is the index of the snapshot that the state was loaded from. */
  constructor(options: SnapshotterOptions, storedIndex: number) {
    this.#options = options;
    this.#storedIndex = storedIndex;
  }

  /** Index of the stored snapshot, as far as this node knows. */
  get storedIndex(): number {
    return this.#storedIndex;
  }

  get stats(): SnapshotStats {
    return { lastAppliedIndex: this.storedIndex, ...this.#last };
  }

  /** Whether enough has changed to justify a snapshot. */
  get isDue(): boolean {
    const { dirtyRows, appliedIndex } = this.#options.state;
    const hasManyRows = dirtyRows.size >= SNAPSHOT_EVERY_ROWS && appliedIndex > this.#storedIndex;
    return hasManyRows || this.#unsavedCommands >= SNAPSHOT_EVERY_COMMANDS;
  }

  /** Whether rows have been changing faster than they are stored. */
  get isBehind(): boolean {
    return this.#options.state.dirtyRows.size >= 3 * SNAPSHOT_EVERY_ROWS;
  }

  /** Whether a node that leaves snapshots to a peer should call `followPeer`. */
  get isFollowDue(): boolean {
    return this.#options.state.dirtyRows.size >= this.#followedRowCount + SNAPSHOT_EVERY_ROWS;
  }

  /**
   * Forgets the rows that a peer has stored. The log's truncation shows that only ten minutes later, and a node that got the lease after a
   * burst would encode all of them at once.
   */
  async followPeer(): Promise<void> {
    const { store, state } = this.#options;
    const { index } = await readSnapshotHead(store);
    // Staying below the stored index makes this node verify that snapshot before it builds on it.
    this.#setStored(index - 1);
    this.#followedRowCount = state.dirtyRows.size;
  }

  noteApplied(commandCount: number): void {
    this.#unsavedCommands += commandCount;
  }

  /** Records that the log starts at `first`. Earlier rows were truncated, so the stored snapshot must cover them. */
  noteTruncation(first: number): void {
    this.#setStored(first - 1);
  }

  /** Writes a snapshot of the current state. Returns false if there is nothing to write or another node wrote first. */
  async write(): Promise<boolean> {
    const commandsBefore = this.#unsavedCommands;
    const isWritten = await this.#tryWrite();
    // Reset the count even if another node wrote first: its snapshot covers about the same commands.
    this.#unsavedCommands -= commandsBefore;
    return isWritten;
  }

  async #tryWrite(): Promise<boolean> {
    const { store, state, clock } = this.#options;
    const startedMs = clock.monotonicMs();
    const expectedIndex = this.#storedIndex;
    if (state.appliedIndex <= expectedIndex) return false;
    const capture = this.#capture();
    const changes = await this.#encode(capture);
    if (await store.writeSnapshot({ expectedIndex, head: capture.head, ...changes })) {
      this.#setStored(capture.head.index);
      const lastBytes = changes.upserts.bytes;
      const lastDurationMs = clock.monotonicMs() - startedMs;
      this.#last = { ...this.#last, lastBytes, lastDurationMs, lastAtMs: clock.nowMs(), taken: this.#last.taken + 1 };
      return true;
    }
    this.#last = { ...this.#last, failed: this.#last.failed + 1 };
    const { index } = await verifySnapshot(store);
    if (index < expectedIndex) throw rolledBackError(store, index, expectedIndex);
    this.#setStored(index);
    return false;
  }

  #capture(): Capture {
    const { state } = this.#options;
    const keys = state.dirtyRows.keys();
    const rows = keys.map((key) => state.row(key));
    return { head: { index: state.appliedIndex, rowId: state.appliedRowId, ...state.hash() }, keys, rows };
  }

  async #encode({ keys, rows }: Capture): Promise<{ upserts: RowBuffer; deletes: string[] }> {
    const upserts = new RowBuffer();
    const deletes: string[] = [];
    const stepRows = Math.min(Math.max(Math.ceil(keys.length / ENCODE_STEPS), ENCODE_ROWS_MIN), ENCODE_ROWS_MAX);
    for (const [position, key] of keys.entries()) {
      if (position > 0 && position % stepRows === 0) await sleep(this.#options.clock, 0);
      const row = rows[position] ?? null;
      if (row === null) deletes.push(key);
      else upserts.add(key, encodeRowValue(row));
    }
    return { upserts, deletes };
  }

  #setStored(index: number): void {
    this.#storedIndex = Math.max(this.#storedIndex, index);
    const { dirtyRows } = this.#options.state;
    dirtyRows.forgetUpTo(this.#storedIndex);
    this.#followedRowCount = Math.min(this.#followedRowCount, dirtyRows.size);
  }
}

function rolledBackError(store: SqlStore, found: number, stored: number): PicoError {
  return new PicoError(
    "corrupt",
    `the metadata snapshot in ${store.description} went back from index ${stored} to ${found}: the database was rolled back, for example by a failover. ` +
      "This node is stopping. Restart it to load that snapshot and the log after it",
    { where: "metadata snapshot", expected: stored, found },
  );
}
