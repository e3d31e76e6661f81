/**
 * Applies the commands for Iceberg tables, and for files with typed columns.
 *
 * Invariants:
 * - A file starts to wait in the command that moves the watermark past its records, and stops in the command that points the table to
 *   a version that has it. So each record below the watermark is in the table or in one waiting file.
 * - The version increases by one with each commit.
 * - A backfill's `remainingRecords` is at least the number of rows in stale files, whether those are in the table or waiting.
 */
import type { Outcome } from "../commands/command.ts";
import { type CommandOf, done, rejected } from "../commands/outcome.ts";
import type { Misfits } from "../commands/table-commands.ts";
import { isTableProgress, NO_PROGRESS, scopeIdOf } from "../state/file-export.ts";
import {
  type Backfill,
  isFilledByBackfill,
  isStaleFile,
  type StoredColumn,
  type TablePointer,
  withFilesDue,
} from "../state/table-export.ts";
import type { MetadataState } from "../tables/state.ts";
import { forgetReplacedColumns } from "./backfills.ts";
import type { ApplyContext } from "./context.ts";
import { finishedFile } from "./files.ts";
import { exportedStream, isRejection } from "./stream.ts";
import { changeTableExport, streamsOfScope, tableExportOf } from "./table-scope.ts";
import { finishWidening } from "./widening.ts";

/** A file waits for those of other segments for this share of the interval, so that they need only one snapshot. */
const COMMIT_DELAY_SHARE = 1 / 5;
const COMMIT_DELAY_MS_MAX = 60_000;

export function applyFinishTypedFile(context: ApplyContext, command: CommandOf<"finish_typed_file">): Outcome {
  const { state, atMs } = context;
  const entry = exportedStream(context, command.streamId);
  if (isRejection(entry)) return entry;
  const scopeId = scopeIdOf(entry);
  const scope = tableExportOf(state, scopeId);
  const files = entry.files === undefined || isTableProgress(entry) !== command.isTable ? null : finishedFile(entry.files, command);
  if (entry.files === undefined || files === null || scope === null) return rejected("not_due");
  state.putStream({ ...entry, files });
  const { plan, exportedOffset, intervalMs } = entry.files;
  if (entry.finalExport !== undefined) state.noteTableFlush(scopeId);
  if (plan === null) return done();
  const { table, backfill } = scope;
  const recordCount = plan.to - exportedOffset;
  // A file that was begun before a backfill can arrive at any time, and then reopens it.
  const isStale = command.isTable && backfill !== undefined && isStaleFile(plan.key, backfill);
  if (isStale) changeTableExport(state, scopeId, { backfill: addRemaining(backfill, recordCount) });
  const isCountedLater = ({ columnId }: Misfits): boolean => isStale && isFilledByBackfill(scope, columnId);
  addMisfits(
    state,
    scopeId,
    command.misfits.filter((misfits) => !isCountedLater(misfits)),
  );
  if (table === undefined || !command.isTable) return done();
  const dueAtMs = isStale ? 0 : atMs + Math.min(Math.floor(intervalMs * COMMIT_DELAY_SHARE), COMMIT_DELAY_MS_MAX);
  const waiting = [...table.waiting, { key: plan.key, recordCount, dueAtMs }];
  changeTableExport(state, scopeId, { table: { ...table, waiting } });
  return done();
}

function addMisfits(state: MetadataState, scopeId: number, misfits: readonly Misfits[]): void {
  const { columns, widening } = tableExportOf(state, scopeId) ?? {};
  if (columns === undefined || misfits.length === 0) return;
  const countOf = (id: number) => misfits.find(({ columnId }) => columnId === id)?.count ?? 0;
  const counted = (column: StoredColumn): StoredColumn => ({ ...column, misfitCount: column.misfitCount + countOf(column.id) });
  changeTableExport(state, scopeId, {
    columns: { ...columns, list: columns.list.map(counted) },
    ...(widening && { widening: { ...widening, pending: widening.pending.map(counted) } }),
  });
}

/** Any live registration can propose it, because only one metadata file can have that version. */
export function applyCommitTable(context: ApplyContext, command: CommandOf<"commit_table" | "commit_backfill">): Outcome {
  const { state } = context;
  const { scopeId, tableId, version, schemaId, lastKey } = command;
  return updateTable(context, scopeId, (table) => {
    const count = table.waiting.findIndex(({ key }) => key === lastKey) + 1;
    if (table.tableId !== tableId || table.version + 1 !== version || (lastKey !== null && count === 0)) return null;
    const { backfill } = tableExportOf(state, scopeId) ?? {};
    if (backfill !== undefined && table.waiting.slice(0, count).some(({ key }) => isStaleFile(key, backfill))) {
      changeTableExport(state, scopeId, { backfill: { ...backfill, staleVersion: version } });
    } else if (command.type === "commit_backfill" && command.filled.backfillId === backfill?.id) {
      const { recordCount } = command.filled;
      const advanced = { ...addRemaining(backfill, -recordCount), doneRecords: backfill.doneRecords + recordCount, error: null };
      changeTableExport(state, scopeId, { backfill: advanced });
      addMisfits(state, scopeId, command.filled.misfits);
      finishWidening(state, scopeId);
    }
    forgetReplacedColumns(state, scopeId, schemaId);
    return { tableId, version, schemaId, waiting: table.waiting.slice(count), error: null };
  });
}

export function applyFlushTable(context: ApplyContext, { scopeId }: CommandOf<"flush_table">): Outcome {
  context.state.noteTableFlush(scopeId);
  return updateTable(context, scopeId, withFilesDue);
}

function addRemaining(backfill: Backfill, count: number): Backfill {
  return backfill.remainingRecords === null ? backfill : { ...backfill, remainingRecords: Math.max(0, backfill.remainingRecords + count) };
}

export function applyCountBackfill({ state }: ApplyContext, command: CommandOf<"count_backfill">): Outcome {
  const { table, backfill } = tableExportOf(state, command.scopeId) ?? {};
  if (table === undefined || backfill?.id !== command.backfillId || command.version < backfill.staleVersion) return rejected("not_due");
  const waiting = table.waiting.filter(({ key }) => isStaleFile(key, backfill));
  const remainingRecords = waiting.reduce((sum, { recordCount }) => sum + recordCount, command.remainingRecords);
  changeTableExport(state, command.scopeId, { backfill: { ...backfill, remainingRecords, error: null } });
  finishWidening(state, command.scopeId);
  return done();
}

export function applyFailBackfill({ state }: ApplyContext, { scopeId, backfillId, reason }: CommandOf<"fail_backfill">): Outcome {
  const { backfill } = tableExportOf(state, scopeId) ?? {};
  if (backfill?.id !== backfillId || backfill.remainingRecords === 0) return rejected("not_due");
  changeTableExport(state, scopeId, { backfill: { ...backfill, error: reason } });
  return done();
}

export function applyFailTable(context: ApplyContext, { scopeId, reason }: CommandOf<"fail_table">): Outcome {
  return updateTable(context, scopeId, (table) => ({ ...table, error: reason }));
}

export function applyForgetTable({ state }: ApplyContext, { scopeId, tableId }: CommandOf<"forget_table">): Outcome {
  const entries = streamsOfScope(state, scopeId);
  const isInUse = entries.some(({ files }) => files?.format === "iceberg");
  if (isInUse || entries.length === 0 || tableExportOf(state, scopeId)?.table?.tableId !== tableId) return rejected("not_due");
  for (const entry of entries) {
    if (entry.files === undefined || entry.otherFiles === undefined) continue;
    if (isTableProgress(entry)) state.putStream({ ...entry, files: { ...entry.files, ...NO_PROGRESS } });
    else state.putStream({ ...entry, otherFiles: { isTable: true, ...NO_PROGRESS } });
  }
  changeTableExport(state, scopeId, { table: null });
  finishWidening(state, scopeId);
  return done();
}

/** `update` returns null if the command was made for an earlier state. */
function updateTable({ state }: ApplyContext, scopeId: number, update: (table: TablePointer) => TablePointer | null): Outcome {
  const scope = tableExportOf(state, scopeId);
  if (scope?.table === undefined) return rejected("unknown_stream");
  const table = update(scope.table);
  if (table === null) return rejected("not_due");
  changeTableExport(state, scopeId, { table });
  return done();
}
