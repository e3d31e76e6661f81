/**
 * Decides which standard columns have a prefix, because a typed column has taken their name.
 *
 * Invariants:
 * - No typed column is called like a standard column of the same export, in any case.
 * - A prefix is never removed, so dropping a typed column does not give its name another meaning.
 * - All plain Parquet files of a scope have the same standard names, because engines match their columns by name. In a table they match
 *   them by id, so a name can change at any time.
 */
import { standardNameLike, withPrefix } from "../../domain/standard-columns.ts";
import type { Outcome } from "../commands/command.ts";
import { supports } from "../commands/features.ts";
import { type CommandOf, done, rejected } from "../commands/outcome.ts";
import type { StandardNames } from "../state/table-export.ts";
import type { View } from "../state/view.ts";
import type { ApplyContext } from "./context.ts";
import { changeTableExport, streamsOfScope, tableExportOf } from "./table-scope.ts";

/** An export that began before command version 17 has stored no names, and keeps those that it has. */
export function standardNamesOf(view: View, scopeId: number): StandardNames {
  const stored = tableExportOf(view, scopeId)?.standardNames;
  if (stored !== undefined) return stored;
  const hasBegun = streamsOfScope(view, scopeId).some(({ files }) => files !== undefined);
  return { prefixed: [], isFrozen: hasBegun || !supports(view, "prefixedColumns") };
}

/** Returns the standard names that have the prefix once the export has these typed columns. */
export function prefixedWith({ prefixed, isFrozen }: StandardNames, columns: readonly { readonly name: string }[]): readonly string[] {
  return isFrozen ? prefixed : [...new Set([...prefixed, ...columns.flatMap(({ name }) => standardNameLike(name) ?? [])])];
}

/** Whether a standard column has this name, given those with the prefix. */
export function isNameInUse(name: string, prefixed: readonly string[]): boolean {
  const standard = standardNameLike(name);
  return standard === null ? prefixed.map(withPrefix).includes(name.toLowerCase()) : !prefixed.includes(standard);
}

export function applyFreezeColumnNames({ state }: ApplyContext, { scopeId }: CommandOf<"freeze_column_names">): Outcome {
  if (tableExportOf(state, scopeId) === null) return rejected("unknown_stream");
  changeTableExport(state, scopeId, { standardNames: { ...standardNamesOf(state, scopeId), isFrozen: true } });
  return done();
}
