/** Rejects a row that a node cannot encode within its memory. */
import { memoryForRow } from "../../../domain/memory/memory-budgets.ts";
import { PicoError } from "../../../lib/errors.ts";
import { MIB } from "../../../lib/units.ts";

/** `sizeBytes` is that of all the row's columns together. `what` names the row. */
export function rowTooLarge(what: string, sizeBytes: number): PicoError {
  const problem = `${what} takes ${Math.ceil(sizeBytes / MIB)} MiB with its typed columns, which is too much for this node's memory`;
  return new PicoError("unavailable", `${problem}; give the node at least ${Math.ceil(memoryForRow(sizeBytes) / MIB)} MiB`);
}
