/** Decides which rows go into new batches, and which fail. Pure. */
import type { FailedRow, OpenBatch, OutboxRow } from "../../io/sql/outbox/outbox-database.ts";
import { BATCH_HEADERS_MAX } from "../../lib/limits.ts";
import type { View } from "../../metadata/state/view.ts";
import type { Attempt, RowRecord } from "./batch-sender.ts";
import { MISSING_KEY_PROBLEM, needsKeys, toRecord } from "./row-rules.ts";

export interface ClaimPlan {
  readonly attempts: Attempt[];
  readonly failed: FailedRow[];
  /** The ids of the rows that are left for a later batch. */
  readonly postponed: Set<string>;
}

/** `problemOf` returns why all rows of a stream fail, or null. The batches get `epoch`. */
export function planClaim(view: View, rows: readonly OutboxRow[], epoch: number, problemOf: (stream: string) => string | null): ClaimPlan {
  const plan: ClaimPlan = { attempts: [], failed: [], postponed: new Set() };
  for (const [stream, streamRows] of Map.groupBy(rows, (row) => row.stream)) {
    const problem = problemOf(stream);
    const isKeyNeeded = needsKeys(view, stream);
    const accepted: RowRecord[] = [];
    let headerCount = 0;
    for (const row of streamRows) {
      const record = problem ?? (isKeyNeeded && row.key === null ? MISSING_KEY_PROBLEM : toRecord(row));
      if (typeof record === "string") {
        plan.failed.push({ id: row.id, checksum: row.checksum, error: record });
        continue;
      }
      headerCount += record.headers.length;
      if (headerCount > BATCH_HEADERS_MAX) plan.postponed.add(row.id);
      else accepted.push({ row, record });
    }
    if (accepted.length > 0) plan.attempts.push({ stream, batch: toBatch(view, stream, accepted, epoch), rows: accepted, isRepeat: false });
  }
  return plan;
}

/** The batch keeps the number of partitions. Otherwise a repeat after a growth would reach partitions that have not seen the batch. */
function toBatch(view: View, stream: string, rows: readonly RowRecord[], epoch: number): OpenBatch {
  const topic = view.topics.byName(stream);
  const isElastic = topic !== null && topic.scaling !== null;
  return {
    epoch,
    partitions: isElastic ? null : (topic?.active.length ?? 1),
    ids: rows.map(({ row }) => row.id),
    checksums: rows.map(({ row }) => row.checksum),
    sizeBytes: rows.reduce((sum, { row }) => sum + row.sizeBytes, 0),
  };
}
