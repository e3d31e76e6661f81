/** A variant whose cleaner brings deleted keys back. */
import { LatestRecords } from "../../../src/engine/cleaning/latest-records.ts";
import type { RecordCursor } from "../../../src/engine/records/record-batch-view.ts";
import { patchMethod } from "./patch-method.ts";

/** The values in the old base survive a pass. They outlive their tombstones, which expire as usual. */
export function keepOldValues(): () => void {
  return patchMethod(
    LatestRecords.prototype,
    "isLatest",
    (real) =>
      function (this: LatestRecords, cursor: RecordCursor) {
        return cursor.offset < this.from || real.call(this, cursor);
      },
  );
}
