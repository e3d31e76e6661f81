/** Adds up, for each request, what the search of one data object finds. */
import type { RecordCursor } from "../../engine/records/record-batch-view.ts";
import type { StoredRecords } from "./stored-records.ts";

export class Findings {
  /** By request id. */
  readonly recordCounts = new Map<number, number>();

  constructor(private readonly records: StoredRecords) {}

  add(streamId: number, cursor: RecordCursor): void {
    const [first] = this.records.targetsOf(streamId, cursor);
    if (first !== undefined && this.records.isCounted(streamId, cursor.offset)) {
      this.recordCounts.set(first.requestId, (this.recordCounts.get(first.requestId) ?? 0) + 1);
    }
  }
}
