/** Tells the user which name to query. It goes to stderr, so that scripts read the same output as without it. */
import { standardNameLike, withPrefix } from "../../domain/standard-columns.ts";
import type { TypedColumn } from "../../domain/typed-column.ts";
import { defaultColumnName, hasLeftStandardName } from "../../services/export/formats/column-list.ts";
import type { CommandCall } from "../framework/command-definition.ts";
import { printNote } from "../framework/print-note.ts";

/** Names the columns that are not called like their fields, and the standard columns that have given up their names. */
export function printColumnNames(self: CommandCall["self"], columns: readonly TypedColumn[] = []): void {
  for (const column of columns) {
    const { name, path } = column;
    const standard = standardNameLike(name);
    if (standard === "date")
      printNote(self, `the column ${name} has your field, so directories of plain files start with ${withPrefix(standard)}=`);
    else if (standard !== null)
      printNote(self, `the column ${name} has your field, so query the standard column as ${withPrefix(standard)}`);
    else if (hasLeftStandardName(column)) {
      printNote(
        self,
        `query the field ${path} as ${name}, because this export already uses the name ${defaultColumnName(path)} for itself`,
      );
    }
  }
  const renamed = columns.filter(({ name, path }) => name !== path && name === defaultColumnName(path) && standardNameLike(name) === null);
  if (renamed.length === 0) return;
  const names = renamed.map(({ name, path }) => `${path} as ${name}`);
  printNote(self, `query the ${names.length === 1 ? "field" : "fields"} ${names.join(", ")}`);
}
