/** A column of exported files whose values come from a field of each JSON body. */

export const COLUMN_KINDS = ["string", "long", "double", "boolean", "timestamp", "json", "decimal", "date", "timestamp_ntz"] as const;
/** A type without its parameters. */
export type ColumnKind = (typeof COLUMN_KINDS)[number];
/** `decimal(12,2)` has twelve digits, two of them after the point. `timestamp_ntz` is a date and a time without a zone. */
export type ColumnType = Exclude<ColumnKind, "decimal"> | `decimal(${number},${number})`;

export const TYPED_COLUMNS_MAX = 100;
/** The limit of Iceberg and of most engines. */
export const DECIMAL_PRECISION_MAX = 38;
/** What `decimal` alone stands for. */
export const DEFAULT_DECIMAL = "decimal(38,9)";

export interface TypedColumn {
  readonly name: string;
  readonly type: ColumnType;
  /** The field, with a dot between the levels of nested objects: `user.id`. */
  readonly path: string;
}

export function kindOf(type: ColumnType): ColumnKind {
  return type.startsWith("decimal") ? "decimal" : (type as ColumnKind);
}

/** Returns null if no column can have these numbers of digits. */
export function decimalType(precision: number, scale: number): ColumnType | null {
  const isValid = Number.isInteger(precision) && Number.isInteger(scale) && scale >= 0 && precision >= Math.max(1, scale);
  return isValid && precision <= DECIMAL_PRECISION_MAX ? `decimal(${precision},${scale})` : null;
}

/** Both are 0 unless the text is a decimal type. */
export function decimalDigitsOf(type: string): { readonly precision: number; readonly scale: number } {
  const [, precision = 0, scale = 0] = /^decimal\( *(\d+) *(?:, *(\d+) *)?\)$/.exec(type) ?? [];
  return { precision: Number(precision), scale: Number(scale) };
}

/** Returns null if the text names no type. */
export function parseColumnType(text: string): ColumnType | null {
  const kind = COLUMN_KINDS.find((known) => known === text);
  if (kind !== undefined) return kind === "decimal" ? DEFAULT_DECIMAL : kind;
  const { precision, scale } = decimalDigitsOf(text);
  return decimalType(precision, scale);
}
