/**
 * Keeps erased rows from reaching a table late.
 *
 * Invariant: once the records are erased, no file that was encoded earlier is planned (`applyPlanFile`). Each such file that was planned
 * before either joins the waiting files, where the erasure finds it, or loses its plan and is never listed.
 */
import type { StreamEntry } from "../state/entries.ts";
import { erasureMark, hasErasureMark } from "../state/erasure-mark.ts";
import { isTableProgress } from "../state/file-export.ts";
import type { View } from "../state/view.ts";
import type { MetadataState } from "../tables/state.ts";
import { storedStreamsOfScope, tableExportOf } from "./table-scope.ts";

/** Whether the table's file with this key may have rows that the scope's latest erasure removes. */
export function mayHaveErasedRows(view: View, scopeId: number, key: string): boolean {
  return !hasErasureMark(key, erasureMark(tableExportOf(view, scopeId)?.erasure));
}

/** Returns the streams that have planned such a file. */
export function streamsWithUnerasedPlan(view: View, scopeId: number): StreamEntry[] {
  return storedStreamsOfScope(view, scopeId).filter((entry) => {
    const plan = (isTableProgress(entry) ? entry.files : entry.otherFiles)?.plan;
    return plan?.format === "iceberg" && mayHaveErasedRows(view, scopeId, plan.key);
  });
}

/**
 * Drops the plans of such files if their export is off or failing, because the erasure would wait for them indefinitely. Their records are
 * encoded again under another key. A working export keeps its plan, so that the erasure waits for a create that is still in flight.
 */
export function dropStalledPlans(state: MetadataState, scopeId: number): void {
  const stage = tableExportOf(state, scopeId)?.erasure?.stage;
  if (stage !== "readers" && stage !== "table") return;
  for (const entry of streamsWithUnerasedPlan(state, scopeId)) {
    const { files, otherFiles } = entry;
    if (otherFiles?.isTable) state.putStream({ ...entry, otherFiles: { ...otherFiles, plan: null } });
    else if (files !== undefined && (files.format === null || files.error !== null)) {
      state.putStream({ ...entry, files: { ...files, plan: null } });
    }
  }
}
