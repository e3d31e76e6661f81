/** A variant that creates a file first, and records its plan afterwards. */

import type { CommandOf } from "../../../src/metadata/commands/outcome.ts";
import { FileWriter } from "../../../src/services/export/file-writer.ts";
import { patchMethod } from "./patch-method.ts";

export function writeBeforePlan(): () => void {
  const { propose } = FileWriter.prototype;
  /** The plans that each writer has held back, by stream id. */
  const held = new WeakMap<FileWriter, Map<number, CommandOf<"plan_file">>>();
  const undoPropose = patchMethod(
    FileWriter.prototype,
    "propose",
    (real) =>
      async function (this: FileWriter, command) {
        if (command.type === "plan_file") held.set(this, (held.get(this) ?? new Map()).set(command.streamId, command));
        else await real.call(this, command);
      },
  );
  const undoWrite = patchMethod(
    FileWriter.prototype,
    "write",
    (real) =>
      async function (this: FileWriter, entry, range) {
        const written = await real.call(this, entry, range);
        const plan = held.get(this)?.get(entry.streamId);
        if (plan !== undefined) await propose.call(this, plan);
        return written;
      },
  );
  return () => {
    undoWrite();
    undoPropose();
  };
}
