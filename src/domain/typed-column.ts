/** A column of exported files whose values come from a field of each JSON body. */

export const COLUMN_KINDS = ["string", "long", "double", "boolean", "timestamp", "json", "decimal", "date", "timestamp_ntz"] as const;
/** A type without its parameters. */
export type ColumnKind = (typeof COLUMN_KINDS)[number];
/**
 * `string`, `long`, `double`, `boolean`, `timestamp`, `json`, `date`, `timestamp_ntz` or a decimal. `decimal(12,2)` has twelve digits, two
 * of them after the point. `timestamp_ntz` is a date and a time without a zone.
 */
export type ColumnType = Exclude<ColumnKind, "decimal"> | `decimal(${number},${number})`;

export const TYPED_COLUMNS_MAX = 100;
/** The limit of Iceberg and of most engines. */
export const DECIMAL_PRECISION_MAX = 38;
/** What `decimal` alone stands for. */
export const DEFAULT_DECIMAL = "decimal(38,9)";
export const LONG_DIGITS = 19;
/** A double holds every number of this many digits. */
export const DOUBLE_DIGITS = 15;

/** A column of Parquet files or a table, filled from one field of each record's body. */
export interface TypedColumn {
  readonly name: string;
  readonly type: ColumnType;
  /** The field, with a dot between the levels of nested objects: `user.id`. */
  readonly path: string;
  /** The server widens its type when a number does not fit, which would otherwise be null. A `timestamp` reads earlier times instead. @default false */
  readonly autoWiden?: boolean;
}

export function kindOf(type: ColumnType): ColumnKind {
  return type.startsWith("decimal") ? "decimal" : (type as ColumnKind);
}

/** Returns null if no column can have these numbers of digits. */
export function decimalType(precision: number, scale: number): ColumnType | null {
  const isValid = Number.isInteger(precision) && Number.isInteger(scale) && scale >= 0 && precision >= Math.max(1, scale);
  return isValid && precision <= DECIMAL_PRECISION_MAX ? `decimal(${precision},${scale})` : null;
}

/**
 * Returns the column for a schema's decimal, whose digits may be unknown or too many, like Kafka Connect's default of 64. Then it gets
 * all that a column can have, with at least those of a `long` before the point.
 */
export function nearestDecimalType(precision: number, scale: number): ColumnType {
  const keptScale = Math.min(Math.max(0, scale), DECIMAL_PRECISION_MAX - LONG_DIGITS);
  return decimalType(precision, scale) ?? decimalType(DECIMAL_PRECISION_MAX, keptScale) ?? DEFAULT_DECIMAL;
}

export function isNumberType(type: ColumnType): boolean {
  return type === "long" || type === "double" || kindOf(type) === "decimal";
}

/** Whether `autoWiden` has an effect: a column of numbers gets a wider type, and a `timestamp` reads a wider range of numbers. */
export function canWiden(type: ColumnType): boolean {
  return isNumberType(type) || type === "timestamp";
}

/**
 * Returns the narrowest type for the values of all these types, or null if they are not all numbers or there is none. As in Avro, a
 * `long` widens to a `double`. A decimal may give up digits before its point, down to those of a `long`.
 */
export function commonNumberType(types: readonly ColumnType[]): ColumnType | null {
  if (types.length === 0 || !types.every(isNumberType)) return null;
  const digits = types.map(decimalDigitsOf);
  if (types.includes("double")) return digits.every(({ precision }) => precision <= DOUBLE_DIGITS) ? "double" : null;
  const scale = Math.max(...digits.map((each) => each.scale));
  const decimalWhole = Math.max(...digits.map((each) => each.precision - each.scale));
  const hasLong = types.includes("long");
  if (hasLong && scale === 0 && decimalWhole < LONG_DIGITS) return "long";
  const whole = hasLong ? Math.max(decimalWhole, LONG_DIGITS) : decimalWhole;
  const precision = Math.min(whole + scale, DECIMAL_PRECISION_MAX);
  return precision - scale >= Math.min(whole, LONG_DIGITS) ? decimalType(precision, scale) : null;
}

/** Whether a column of the number type `wider` holds every value of the number type `type` with all its digits. */
export function holdsEveryNumber(wider: ColumnType, type: ColumnType): boolean {
  if (wider === type) return true;
  if (type === "double") return false;
  const { precision, scale } = type === "long" ? { precision: LONG_DIGITS, scale: 0 } : decimalDigitsOf(type);
  if (wider === "double") return precision <= DOUBLE_DIGITS;
  if (wider === "long") return scale === 0 && precision < LONG_DIGITS;
  const room = decimalDigitsOf(wider);
  return room.scale >= scale && room.precision - room.scale >= precision - scale;
}

/** Whether `type` is another type of numbers that `narrow` can be widened to. */
export function isWidened(type: ColumnType, narrow: ColumnType): boolean {
  return type !== narrow && commonNumberType([type, narrow]) === type;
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
