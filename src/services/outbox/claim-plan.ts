/** Decides which rows go into new batches, and which fail. Pure. */

import { BATCH_HEADERS_MAX } from "../../domain/limits.ts";
import type { FailedRow, OpenBatch, OutboxRow } from "../../io/sql/outbox/outbox-database.ts";
import type { View } from "../../metadata/state/view.ts";
import type { Attempt, RowRecord } from "./batch-sender.ts";
import { hasId, needsKeys, rowProblem, toRecord, UNREADABLE_PROBLEM } from "./row-rules.ts";

export interface ClaimPlan {
  readonly attempts: Attempt[];
  readonly failed: FailedRow[];
  /** The ids of the rows that are left for a later batch. */
  readonly postponed: Set<string>;
}

export interface ClaimTerms {
  readonly view: View;
  /** Of the new batches. */
  readonly epoch: number;
  /** Bounds a batch, because another node accepts no larger message. */
  readonly requestBytesMax: number;
  /** Returns why all these rows of one stream fail, or null. */
  readonly problemOf: (stream: string, rows: readonly OutboxRow[]) => string | null;
}

export function planClaim(rows: readonly OutboxRow[], { view, epoch, requestBytesMax, problemOf }: ClaimTerms): ClaimPlan {
  const plan: ClaimPlan = { attempts: [], failed: [], postponed: new Set() };
  for (const [stream, streamRows] of Map.groupBy(rows, (row) => row.stream)) {
    const problem = problemOf(stream, streamRows);
    const isKeyNeeded = needsKeys(view, stream);
    const accepted: RowRecord[] = [];
    let headerCount = 0;
    let sizeBytes = 0;
    for (const row of streamRows) {
      const error = row.isUnreadable ? UNREADABLE_PROBLEM : (problem ?? rowProblem(row, isKeyNeeded, requestBytesMax));
      const record = error ?? toRecord(row, true);
      if (typeof record === "string") {
        plan.failed.push({ id: row.id, checksum: row.checksum, error: record });
        continue;
      }
      headerCount += record.headers.length;
      sizeBytes += row.sizeBytes;
      if (headerCount > BATCH_HEADERS_MAX || sizeBytes > requestBytesMax) plan.postponed.add(row.id);
      else accepted.push({ row, record });
    }
    if (accepted.length === 0) continue;
    const batch = toBatch(view, stream, accepted, epoch);
    const isTimed = accepted.some(({ record }) => hasId(record.headers));
    plan.attempts.push({ stream, batch: isTimed ? { ...batch, hasCreationTimes: true } : batch, rows: accepted, isRepeat: false });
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
