/**
 * Finds the typed columns that no longer suit a sample of bodies or their schemas. A type that it suggests also holds the column's
 * earlier values, which may not be in the sample.
 */
import {
  type ColumnType,
  commonNumberType,
  DECIMAL_PRECISION_MAX,
  DEFAULT_DECIMAL,
  decimalDigitsOf,
  decimalType,
  isNumberType,
  kindOf,
  type TypedColumn,
} from "../../../lib/typed-column.ts";
import { converterOf, digitsOf, holdsExactly, isBlank } from "../../values/column-values.ts";
import { FieldFinder } from "../../values/field-finder.ts";
import { type DeclaredField, isNotFinite, objectsOf, scaleOf } from "./column-proposal.ts";

/** `type` is the remedy. */
export type Finding = { readonly column: TypedColumn; readonly type: ColumnType } & /** Its numbers or their schema have outgrown it. */
(
  | { readonly kind: "narrow" }
  /** It would not hold these values even if it were widened. */
  | { readonly kind: "misfit"; readonly values: readonly string[] }
  /** It is a string, and its values are all numbers, with a fraction or a schema that says so. */
  | { readonly kind: "numbersAsText" }
);

export function reviewColumns(
  bodies: readonly Uint8Array[],
  columns: readonly TypedColumn[],
  schemaFields: readonly DeclaredField[],
): Finding[] {
  const finder = new FieldFinder();
  const samples = columns.map((column) => ({ column, field: finder.add(column.path), values: [] as string[] }));
  for (const text of objectsOf(bodies)) {
    if (!finder.find(text)) continue;
    for (const { field, values } of samples) {
      const json = text.slice(field.start, field.end);
      if (json !== "" && json !== "null" && !isBlank(json) && !isNotFinite(json)) values.push(json);
    }
  }
  const findings = samples.flatMap(({ column, values }) => {
    const declared = schemaFields.flatMap(({ path, type }) => (path === column.path && isNumberType(type) ? [type] : []));
    return reviewColumn(column, declared, values);
  });
  // The user may have added the remedy as a second column.
  return findings.filter(({ column, type }) => !columns.some((other) => other.path === column.path && other.type === type));
}

/** Only bare numbers widen a column. One stray text must not make it a string, and the string "1.000" may mean a thousand. */
function reviewColumn(column: TypedColumn, declared: readonly ColumnType[], values: readonly string[]): Finding[] {
  const findings: Finding[] = [];
  const numbers = values.filter((json) => digitsOf(json) !== null);
  const type = widen(column.type, declared, numbers);
  if (type !== column.type) findings.push({ kind: "narrow", column, type });
  const misfits = values.filter((json) => (type === "double" ? !holdsExactly(type, json) : converterOf(type)(json) === null));
  if (misfits.length > 0) findings.push({ kind: "misfit", column, values: misfits, type: typeForAll(type, values) });
  if (type === "string" && (declared.length > 0 || values.some((json) => json.includes(".")))) {
    const numberType = declared.length > 0 ? commonNumberType(declared) : decimalFor(values);
    if (numberType !== null && holdsAll(numberType, values)) findings.push({ kind: "numbersAsText", column, type: numberType });
  }
  return findings;
}

/** Returns the type itself if it holds the numbers and their schemas, or if no wider type does. */
function widen(type: ColumnType, declared: readonly ColumnType[], numbers: readonly string[]): ColumnType {
  if (type === "double" || !isNumberType(type)) return type;
  // A decimal for a schema's long or double was the user's choice, which stands while it holds the sample.
  const followsSchema = type === "long" || !holdsAll(type, numbers);
  const types = [type, ...declared.filter((other) => followsSchema || kindOf(other) === "decimal")];
  const scale = Math.max(scaleOf(numbers), ...types.map((other) => decimalDigitsOf(other).scale));
  const forFractions: ColumnType[] = type === "long" && scale > 0 ? ["double", DEFAULT_DECIMAL] : [];
  const candidates = [commonNumberType(types), ...forFractions, decimalType(DECIMAL_PRECISION_MAX, scale), "double" as const];
  return candidates.find((wider) => wider !== null && commonNumberType([type, wider]) === wider && holdsAll(wider, numbers)) ?? type;
}

function typeForAll(type: ColumnType, values: readonly string[]): ColumnType {
  if (values.some((json) => json[0] === "{" || json[0] === "[")) return "json";
  const wider = type === "double" ? decimalFor(values) : widen(type, [], values);
  return wider !== null && holdsAll(wider, values) ? wider : "string";
}

function decimalFor(values: readonly string[]): ColumnType | null {
  const candidates = [DEFAULT_DECIMAL, decimalType(DECIMAL_PRECISION_MAX, scaleOf(values))] as const;
  return candidates.find((type) => type !== null && holdsAll(type, values)) ?? null;
}

function holdsAll(type: ColumnType, values: readonly string[]): boolean {
  return values.every((json) => holdsExactly(type, json));
}
