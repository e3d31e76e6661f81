/** Decides what the outcomes of appends do to the outbox. Pure. */
import type { FailedRow, OpenBatch, OutboxState, RowVersion } from "../../io/sql/outbox/outbox-database.ts";
import type { Outcome, SentRow } from "./batch-sender.ts";
import { MISSING_KEY_PROBLEM } from "./row-rules.ts";

export interface FinishPlan {
  readonly closed: string[];
  /** The batches that go on with fewer rows. */
  readonly opened: Map<string, OpenBatch>;
  readonly deleted: RowVersion[];
  readonly failed: FailedRow[];
  /** The batches that stay open as they are. */
  readonly waits: { readonly stream: string; readonly cause: "missing" | "unavailable"; readonly reason: string }[];
  /** The streams that have seen a later epoch than their batch's, with that epoch. Their rows stay, and are claimed again. */
  readonly fenced: Map<string, number>;
}

export function planFinish({ open }: OutboxState, outcomes: readonly Outcome[], describeMissing: (stream: string) => string): FinishPlan {
  const plan: FinishPlan = { closed: [], opened: new Map(), deleted: [], failed: [], waits: [], fenced: new Map() };
  for (const { stream, epoch, rows, end } of outcomes) {
    const batch = open.get(stream);
    // Another relay has finished that batch. Closing the stream's current one would have its rows claimed and appended again.
    if (batch === undefined || batch.epoch !== epoch) continue;
    switch (end.kind) {
      case "stored":
        plan.closed.push(stream);
        plan.deleted.push(...rows);
        break;
      case "fenced":
        plan.closed.push(stream);
        plan.fenced.set(stream, end.laterEpoch);
        break;
      case "rejected":
        plan.closed.push(stream);
        plan.failed.push(...withError(rows, end.reason, end.mayBeStored));
        break;
      case "needs_keys": {
        // Compaction was turned on after the claim. The other rows keep their epoch, because an earlier attempt may have stored them.
        const keyless = rows.filter(({ hasKey }) => !hasKey);
        const keyed = rows.filter(({ hasKey }) => hasKey);
        plan.opened.set(stream, { ...batch, ids: keyed.map(({ id }) => id), checksums: keyed.map(({ checksum }) => checksum) });
        plan.failed.push(...withError(keyless, MISSING_KEY_PROBLEM, end.mayBeStored));
        break;
      }
      case "missing":
        if (rows.every(({ isOld }) => isOld)) {
          plan.closed.push(stream);
          plan.failed.push(...withError(rows, describeMissing(stream), false));
        } else {
          // Under a new epoch the rows could be stored twice in a new stream of this name, if a slow relay still has this batch.
          plan.waits.push({ stream, cause: "missing", reason: describeMissing(stream) });
        }
        break;
      case "unavailable":
        plan.waits.push({ stream, cause: "unavailable", reason: end.reason });
        break;
    }
  }
  return plan;
}

function withError(rows: readonly SentRow[], reason: string, mayBeStored: boolean): FailedRow[] {
  const error = mayBeStored ? `${reason} (this row may have been stored, so look before you send it again)` : reason;
  return rows.map(({ id, checksum }) => ({ id, checksum, error }));
}
