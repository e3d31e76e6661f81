/**
 * Finds the typed columns that no longer suit a sample of bodies or their schemas. The column's earlier values may not be in the
 * sample, so a finding says if the type that it suggests could change them.
 */

import {
  type ColumnType,
  commonNumberType,
  DECIMAL_PRECISION_MAX,
  DEFAULT_DECIMAL,
  decimalDigitsOf,
  decimalType,
  holdsEveryNumber,
  isNumberType,
  kindOf,
  type TypedColumn,
} from "../../../domain/typed-column.ts";
import { digitsOf } from "../../../lib/encoding/decimal-text.ts";
import { unquote } from "../../../lib/encoding/json-text.ts";
import { converterOf, holdsExactly, isBareNumber, isBlank, suitsDouble } from "../../values/column-values.ts";
import { FieldFinder } from "../../values/field-finder.ts";
import { type DeclaredField, isNotFinite, objectsOf, scaleOf } from "./column-proposal.ts";

type Problem =
  /** Its numbers or their schema have outgrown it. */
  | { readonly kind: "narrow" }
  /** It would not hold these values even if it were widened. */
  | { readonly kind: "misfit"; readonly values: readonly string[] }
  /** It is a string, and its values are numbers, with a fraction or a schema that says so. `others` are the few that are not. */
  | { readonly kind: "numbersAsText"; readonly others: readonly string[] };

/** `type` is the remedy. */
type Suggestion = Problem & { readonly type: ColumnType };

export type Finding = Suggestion & {
  readonly column: TypedColumn;
  /** What a backfill to the type would do to stored numbers that are not in the sample. Null if it would keep them all. */
  readonly risk: string | null;
};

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
    return reviewColumn(column, declared, values).map((found) => ({ ...found, column, risk: riskOf(column.type, found.type) }));
  });
  // The user may have added the remedy as a second column.
  return findings.filter(({ column, type }) => !columns.some((other) => other.path === column.path && other.type === type));
}

/** Only bare numbers widen a column, because one stray text must not make it a string. */
function reviewColumn(column: TypedColumn, declared: readonly ColumnType[], values: readonly string[]): Suggestion[] {
  const suggestions: Suggestion[] = [];
  const numbers = values.filter(isBareNumber);
  const type = widen(column.type, declared, numbers);
  if (type !== column.type) suggestions.push({ kind: "narrow", type });
  const misfits = values.filter((json) => (type === "double" ? !suitsDouble(json) : converterOf(type)(json) === null));
  if (misfits.length > 0) suggestions.push({ kind: "misfit", values: misfits, type: typeForAll(type, values) });
  if (type === "string") suggestions.push(...reviewText(declared, values));
  return suggestions;
}

function reviewText(declared: readonly ColumnType[], values: readonly string[]): Suggestion[] {
  const { numbers = [], others = [] } = Object.groupBy(values, (json) => (digitsOf(unquote(json)) === null ? "others" : "numbers"));
  if (others.length > numbers.length) return [];
  // A string among a schema's numbers comes from another schema, and may be a code such as 007.
  const followsSchema = declared.length > 0 && values.every(isBareNumber);
  if (!followsSchema && !numbers.some((json) => json.includes("."))) return [];
  const type = followsSchema ? commonNumberType(declared) : decimalFor(numbers);
  return type !== null && holdsAll(type, numbers) ? [{ kind: "numbersAsText", type, others }] : [];
}

function riskOf(type: ColumnType, remedy: ColumnType): string | null {
  if (!isNumberType(type) || !isNumberType(remedy) || holdsEveryNumber(remedy, type)) return null;
  if (remedy === "double") return `rounds any earlier ${type === "long" ? "integer above 2^53" : "value with more than 15 digits"}`;
  const { precision, scale } = decimalDigitsOf(remedy);
  const afterPoint = type === "double" ? ` or ${scale} after it` : "";
  return `turns any earlier value with more than ${precision - scale} digits before the point${afterPoint} into null`;
}

/** Returns the type itself if it holds the numbers and their schemas, or if no wider type does. */
function widen(type: ColumnType, declared: readonly ColumnType[], numbers: readonly string[]): ColumnType {
  if (type === "double" || !isNumberType(type)) return type;
  // A decimal for a schema's long or double was the user's choice, which stands while it holds the sample.
  const followsSchema = type === "long" || !holdsAll(type, numbers);
  const types = [type, ...declared.filter((other) => followsSchema || kindOf(other) === "decimal")];
  const scale = Math.max(scaleOf(numbers), ...types.map((other) => decimalDigitsOf(other).scale));
  // The decimal keeps every long. Longer fractions come from floating point, and would outgrow any decimal.
  const forFractions: ColumnType[] = type === "long" && scale > 0 ? [DEFAULT_DECIMAL, "double"] : [];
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
