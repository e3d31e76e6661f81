/** Settles the names of typed columns that are called like standard ones. Pure. */
import { standardNameLike } from "../../domain/standard-columns.ts";
import type { TypedColumn } from "../../domain/typed-column.ts";
import { PicoError } from "../../lib/errors.ts";
import { isNameInUse, prefixedWith } from "../../metadata/apply/column-names.ts";
import type { StandardNames } from "../../metadata/state/table-export.ts";
import { quoteInput } from "../../wire/quote-input.ts";
import { bodyColumnName, defaultColumnName, unusedColumnName, withExistingNames } from "./formats/column-list.ts";

/**
 * Returns the columns with the names that they get. A field keeps its name unless the export's standard names are frozen, and then
 * becomes `body_NAME`. Throws `bad_request` for a name that the user has chosen, and that the export needs.
 */
export function settleColumnNames(requested: readonly TypedColumn[], current: readonly TypedColumn[], names: StandardNames): TypedColumn[] {
  const columns = withExistingNames(requested, current);
  const prefixed = prefixedWith(names, columns);
  return columns.map((column) => {
    if (!isNameInUse(column.name, prefixed)) return column;
    if (standardNameLike(column.name) === null || column.name !== defaultColumnName(column.path)) {
      const message = `the export already has a standard column ${quoteInput(column.name)}; choose another name, as in other=field:string`;
      throw new PicoError("bad_request", message, { what: "columns" });
    }
    const name = bodyColumnName(column.name);
    const isTaken = columns.some((other) => other.name.toLowerCase() === name.toLowerCase());
    return { ...column, name: isTaken ? unusedColumnName(name, columns) : name };
  });
}
