/**
 * Decides which standard columns have a prefix, because a typed column has taken their name.
 *
 * Invariants:
 * - No typed column is called like a standard column of the same export, in any case.
 * - Dropping a typed column removes no prefix, so it does not give its name another meaning.
 * - All Parquet files of a scope have the same standard names. Engines match the columns of plain files by name, and a query of a table
 *   that has rows must keep its meaning.
 */
import { standardNameLike, withPrefix } from "../../domain/standard-columns.ts";
import type { Outcome } from "../commands/command.ts";
import { supports } from "../commands/features.ts";
import { type CommandOf, done, rejected } from "../commands/outcome.ts";
import { NO_COLUMNS, type StandardNames } from "../state/table-export.ts";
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

export function applyAdoptColumnNames({ state }: ApplyContext, command: CommandOf<"adopt_column_names">): Outcome {
  const { scopeId, schemaId, prefixed, columnNames } = command;
  const scope = tableExportOf(state, scopeId);
  if (scope === null) return rejected("unknown_stream");
  const { columns = NO_COLUMNS, formerFields } = scope;
  if (standardNamesOf(state, scopeId).isFrozen || columns.schemaId !== schemaId) return rejected("not_due");
  const newNames = new Map(columns.list.map(({ name }, at) => [name, columnNames[at]]));
  const renamed = <Named extends { readonly name: string }>(each: Named): Named => ({
    ...each,
    name: newNames.get(each.name) ?? each.name,
  });
  changeTableExport(state, scopeId, {
    standardNames: { prefixed, isFrozen: true },
    columns: { ...columns, schemaId: schemaId + 1, list: columns.list.map(renamed) },
    ...(formerFields && { formerFields: formerFields.map(renamed) }),
  });
  return done();
}
