/** Turns the value of a typed column back into JSON text, from which a column of another type can take it. */
import { type ColumnType, decimalDigitsOf, kindOf } from "../../domain/typed-column.ts";
import type { ColumnValue } from "./column-values.ts";

const DAY_MS = 86_400_000;

export function jsonOfValue(type: ColumnType, value: ColumnValue): string {
  switch (kindOf(type)) {
    case "string":
      return JSON.stringify(value);
    case "decimal":
      return formatDecimal(BigInt(value), decimalDigitsOf(type).scale);
    case "date":
      return `"${new Date(Number(value) * DAY_MS).toISOString().replace(/T.*/, "")}"`;
    case "timestamp":
      return `"${formatDateTime(BigInt(value))}Z"`;
    case "timestamp_ntz":
      return `"${formatDateTime(BigInt(value))}"`;
    case "long":
    case "double":
    case "boolean":
    case "json":
      return String(value);
  }
}

function formatDecimal(unscaled: bigint, scale: number): string {
  if (scale === 0) return String(unscaled);
  if (unscaled < 0n) return `-${formatDecimal(-unscaled, scale)}`;
  const digits = String(unscaled).padStart(scale + 1, "0");
  return `${digits.slice(0, -scale)}.${digits.slice(-scale)}`;
}

function formatDateTime(microseconds: bigint): string {
  // Before 1970, the plain remainder is negative.
  const remainder = ((microseconds % 1000n) + 1000n) % 1000n;
  const date = new Date(Number((microseconds - remainder) / 1000n));
  return date.toISOString().replace("Z", String(remainder).padStart(3, "0"));
}
