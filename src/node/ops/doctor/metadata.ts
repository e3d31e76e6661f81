/** Loads the snapshot and applies the command log with the code that a start uses, without writing anything. */

import type { MetadataReader, SqlStore } from "../../../io/sql/sql-store.ts";
import type { Clock } from "../../../lib/clock.ts";
import { isPicoError, messageOf } from "../../../lib/errors.ts";
import { loadState } from "../../../metadata/log/snapshot-loader.ts";
import { LogTailer } from "../../../metadata/log/tailer.ts";
import type { View } from "../../../metadata/state/view.ts";
import type { Finding } from "./finding.ts";

const WHAT = "command log";
/** A running node may replace the snapshot and truncate the log between the two reads. */
const ATTEMPTS_MAX = 5;

export async function checkCommandLog(reader: MetadataReader, clock: Clock): Promise<Finding[]> {
  for (let attempt = 1; ; attempt++) {
    try {
      // Loading and tailing call nothing but the reader's methods.
      const { view, snapshotIndex } = await replayLog(reader as SqlStore, clock);
      const snapshot = snapshotIndex === 0 ? "no snapshot yet" : `the snapshot at row ${snapshotIndex} loads`;
      const detail = `${snapshot}; the log applies up to row ${view.appliedIndex}`;
      return [{ level: "ok", what: WHAT, detail }];
    } catch (error) {
      if (isPicoError(error, "fenced_node") && attempt < ATTEMPTS_MAX) continue;
      return [{ level: "fail", what: WHAT, detail: describeFailure(error) }];
    }
  }
}

export interface ReplayedLog {
  readonly view: View;
  readonly snapshotIndex: number;
  /** Applies the rows that were appended since. */
  readonly catchUp: () => Promise<void>;
}

export async function replayLog(store: SqlStore, clock: Clock): Promise<ReplayedLog> {
  const state = await loadState(store);
  const snapshotIndex = state.appliedIndex;
  const failures: unknown[] = [];
  const tailer = new LogTailer({ store, state, clock, onApplied: () => {}, onRead: () => {}, onFatal: (error) => failures.push(error) });
  const catchUp = async () => {
    await tailer.read();
    if (failures.length > 0) throw failures[0];
  };
  await catchUp();
  return { view: state, snapshotIndex, catchUp };
}

function describeFailure(error: unknown): string {
  const message = messageOf(error);
  if (isPicoError(error, "database_failed")) return `it could not be read: ${message}`;
  const hasRemedy = isPicoError(error, "incompatible") || (isPicoError(error) && error.details.hasRemedy === true);
  return `pico serve would not start: ${message}${hasRemedy ? "" : "; keep a copy of the database, and restore a backup"}`;
}
