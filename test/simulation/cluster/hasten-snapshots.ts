/**
 * Makes snapshots as frequent as the options require, by counting each applied command several times. A run has only hundreds
 * of commands, and the server normally takes a snapshot every thousand.
 */
import { SNAPSHOT_EVERY_COMMANDS, Snapshotter } from "../../../src/metadata/log/snapshotter.ts";
import { StateLog } from "../../../src/services/coordination/state-log.ts";

const { noteApplied } = Snapshotter.prototype;
const { open } = StateLog;

/** Patches the prototype, so it affects all nodes. That is safe because runs are sequential. */
export function hastenSnapshots(everyCommands: number): void {
  const weight = SNAPSHOT_EVERY_COMMANDS / everyCommands;
  Snapshotter.prototype.noteApplied = function (this: Snapshotter, commandCount: number): void {
    noteApplied.call(this, commandCount * weight);
  };
}

/** The same for the hidden streams of coordinators. */
export function hastenStateSnapshots(afterBytes: number): void {
  StateLog.open = async (...call) => Object.assign(await open(...call), { snapshotAfterBytes: afterBytes });
}

/** Call this after a run: other test files share the process. */
export function restoreSnapshots(): void {
  Snapshotter.prototype.noteApplied = noteApplied;
  StateLog.open = open;
}
