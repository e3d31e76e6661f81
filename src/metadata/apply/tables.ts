/**
 * Applies the commands for typed columns and Iceberg tables.
 *
 * Invariants:
 * - A file starts to wait in the command that moves the watermark past its records, and stops in the command that points the table to
 *   a version that has it. So each record below the watermark is in the table or in one waiting file.
 * - The version increases by one with each commit.
 * - A column's type never changes.
 */
import type { Outcome } from "../commands/command.ts";
import { type CommandOf, done, rejected } from "../commands/outcome.ts";
import { isTableProgress, NO_PROGRESS, scopeIdOf } from "../state/file-export.ts";
import { type ColumnSet, NO_COLUMNS, type StoredColumn, type TablePointer } from "../state/table-export.ts";
import type { ApplyContext } from "./context.ts";
import { finishedFile, streamsOfScope } from "./files.ts";
import { isRejection, ownedStream } from "./stream.ts";
import { changeTableExport, tableExportOf } from "./table-scope.ts";

/** A file waits for those of other segments for this share of the interval, so that they need only one snapshot. */
const COMMIT_DELAY_SHARE = 1 / 5;
const COMMIT_DELAY_MS_MAX = 60_000;

export function applySetColumns({ state }: ApplyContext, { scopeId, columns }: CommandOf<"set_columns">): Outcome {
  const scope = tableExportOf(state, scopeId);
  if (scope === null) return rejected("unknown_stream");
  const before = scope.columns ?? NO_COLUMNS;
  let { nextColumnId } = before;
  const list: StoredColumn[] = [];
  for (const column of columns) {
    const known = before.list.find(({ name }) => name === column.name);
    if (known !== undefined && known.type !== column.type) return rejected("topic_state");
    list.push({ id: known?.id ?? nextColumnId++, ...column, misfitCount: known?.misfitCount ?? 0 });
  }
  changeTableExport(state, scopeId, { columns: { schemaId: before.schemaId + 1, nextColumnId, list } });
  return done();
}

export function applyFinishTypedFile(context: ApplyContext, command: CommandOf<"finish_typed_file">): Outcome {
  const { state, atMs } = context;
  const entry = ownedStream(context, command.streamId);
  if (isRejection(entry)) return entry;
  const scopeId = scopeIdOf(entry);
  const scope = tableExportOf(state, scopeId);
  const files = entry.files === undefined || isTableProgress(entry) !== command.isTable ? null : finishedFile(entry.files, command);
  if (entry.files === undefined || files === null || scope === null) return rejected("not_due");
  state.putStream({ ...entry, files });
  const { plan, exportedOffset, intervalMs } = entry.files;
  if (plan === null) return done();
  const { columns, table } = scope;
  if (columns !== undefined && command.misfits.length > 0) changeTableExport(state, scopeId, { columns: withMisfits(columns, command) });
  if (table === undefined || !command.isTable) return done();
  const dueAtMs = atMs + Math.min(Math.floor(intervalMs * COMMIT_DELAY_SHARE), COMMIT_DELAY_MS_MAX);
  const waiting = [...table.waiting, { key: plan.key, recordCount: plan.to - exportedOffset, dueAtMs }];
  changeTableExport(state, scopeId, { table: { ...table, waiting } });
  return done();
}

function withMisfits(columns: ColumnSet, { misfits }: CommandOf<"finish_typed_file">): ColumnSet {
  const countOf = (id: number) => misfits.find(({ columnId }) => columnId === id)?.count ?? 0;
  return { ...columns, list: columns.list.map((column) => ({ ...column, misfitCount: column.misfitCount + countOf(column.id) })) };
}

/** Any live registration can propose it, because only one metadata file can have that version. */
export function applyCommitTable(context: ApplyContext, command: CommandOf<"commit_table">): Outcome {
  const { scopeId, tableId, version, schemaId, lastKey } = command;
  return updateTable(context, scopeId, (table) => {
    const count = table.waiting.findIndex(({ key }) => key === lastKey) + 1;
    if (table.tableId !== tableId || table.version + 1 !== version || (lastKey !== null && count === 0)) return null;
    return { tableId, version, schemaId, waiting: table.waiting.slice(count), error: null };
  });
}

export function applyFlushTable(context: ApplyContext, { scopeId }: CommandOf<"flush_table">): Outcome {
  return updateTable(context, scopeId, (table) => ({ ...table, waiting: table.waiting.map((file) => ({ ...file, dueAtMs: 0 })) }));
}

export function applyFailTable(context: ApplyContext, { scopeId, reason }: CommandOf<"fail_table">): Outcome {
  return updateTable(context, scopeId, (table) => ({ ...table, error: reason }));
}

export function applyForgetTable({ state }: ApplyContext, { scopeId, tableId }: CommandOf<"forget_table">): Outcome {
  const entries = streamsOfScope(state, scopeId);
  const isInUse = entries.some(({ files }) => files?.format === "iceberg");
  if (isInUse || tableExportOf(state, scopeId)?.table?.tableId !== tableId) return rejected("not_due");
  for (const entry of entries) {
    if (entry.files === undefined || entry.otherFiles === undefined) continue;
    if (isTableProgress(entry)) state.putStream({ ...entry, files: { ...entry.files, ...NO_PROGRESS } });
    else state.putStream({ ...entry, otherFiles: { isTable: true, ...NO_PROGRESS } });
  }
  changeTableExport(state, scopeId, { table: null });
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
