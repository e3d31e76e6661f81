/**
 * Applies the command that drops a table.
 *
 * Invariant: no scope has a table whose directory has the notice of a drop, and no file in that directory is planned (`applyPlanFile`).
 */
import type { Outcome } from "../commands/command.ts";
import { type CommandOf, done, rejected } from "../commands/outcome.ts";
import { isProtected } from "../commands/stream-options.ts";
import { dropNoticeName, isInDroppedTable } from "../state/dropped-tables.ts";
import { preventsDelete } from "../state/erasure.ts";
import { isTableProgress } from "../state/file-export.ts";
import { NOTICE_SETTINGS } from "../state/notice-settings.ts";
import type { ApplyContext } from "./context.ts";
import { applySetFiles } from "./files.ts";
import { applyCreate } from "./stream.ts";
import { changeTableExport, streamsOfScope, tableExportOf } from "./table-scope.ts";
import { applyForgetTable } from "./tables.ts";

/** Any live registration can propose it. */
export function applyDropTable(context: ApplyContext, { scopeId, tableId, directory, noticeId }: CommandOf<"drop_table">): Outcome {
  const { state } = context;
  if (isInDroppedTable(state, directory)) return done();
  const [first] = scopeId === null ? [] : streamsOfScope(state, scopeId);
  if (scopeId !== null) {
    const scope = tableExportOf(state, scopeId);
    if (first === undefined || scope?.table?.tableId !== tableId) return rejected("not_due");
    if (isProtected(scope.settings)) return rejected("protected");
    if (preventsDelete(scope)) return rejected("erasing");
  }
  const notice = { streamId: noticeId, name: dropNoticeName(directory), settings: NOTICE_SETTINGS, isClosed: false, fork: null };
  const outcome = applyCreate(context, { type: "create_stream", ...notice });
  if (!outcome.applied || scopeId === null) return outcome;
  if (first?.files?.format === "iceberg") applySetFiles(context, { type: "set_files", scopeId, change: { format: null } });
  if (first !== undefined && isTableProgress(first)) forgetMisfits(context, scopeId);
  return applyForgetTable(context, { type: "forget_table", scopeId, tableId });
}

/** A new table gets the same records, and counts their misfits again. */
function forgetMisfits({ state }: ApplyContext, scopeId: number): void {
  const { columns } = tableExportOf(state, scopeId) ?? {};
  if (columns === undefined) return;
  changeTableExport(state, scopeId, { columns: { ...columns, list: columns.list.map((column) => ({ ...column, misfitCount: 0 })) } });
}
