import type { QueueRecord } from "../../../src/services/queues/state/format/record.ts";
import type { StateTable } from "../../../src/services/queues/state/format/state-table.ts";

/** Takes the changes of a single table, as a record of their own. */
export function takeChangesOf(table: StateTable): QueueRecord {
  const record = {};
  if (table.hasChanges) table.takeChanges(record, 0);
  return record;
}
