/** Formats Parquet's scalar types as JSON, with every digit. See docs/guides/import.md#parquet. */
import type { SchemaElement, TimeUnit } from "hyparquet";
import { decodeUtf8 } from "../../../lib/bytes.ts";
import { isJson, toJsonLine } from "../../../lib/encoding/json-text.ts";
import { shortestFloat } from "../../../lib/encoding/shortest-float.ts";
import type { PhysicalValue } from "./column-cursor.ts";

/** A value does not match its column's type. The message completes "the column has". */
export class InvalidScalar extends Error {
  override readonly name = "InvalidScalar";
}

export type ScalarFormat = (value: PhysicalValue) => string;

const NANOSECONDS: Readonly<Record<TimeUnit, bigint>> = { MILLIS: 1_000_000n, MICROS: 1000n, NANOS: 1n };
const SECOND_NS = 1_000_000_000;
const DAY_NS = BigInt(86_400 * SECOND_NS);
/** The Julian day of 1970-01-01. An INT96 timestamp is a Julian day and the nanoseconds in it. */
const UNIX_EPOCH_DAY = 2_440_588n;
/** The range of `Date`. DuckDB stores `infinity` as the largest integer. */
const DAYS_MAX = 100_000_000;

/** Neighbouring rows often have the same day. */
let lastDay = { days: 0, text: "1970-01-01" };

export function scalarFormat(element: SchemaElement): ScalarFormat {
  const { type, logical_type: logical, converted_type: converted } = element;
  if (logical?.type === "TIMESTAMP") return timestampFormat(logical.unit, logical.isAdjustedToUTC);
  if (logical?.type === "TIME") return timeFormat(logical.unit, logical.isAdjustedToUTC);
  if (logical?.type === "DECIMAL") return (value) => formatDecimal(value, logical.scale);
  if (logical?.type === "INTEGER" ? !logical.isSigned : converted?.startsWith("UINT_")) {
    return (value) => String(BigInt.asUintN(type === "INT64" ? 64 : 32, integerOf(value)));
  }
  // Older writers set only the converted type.
  switch (logical?.type ?? converted) {
    case "STRING":
    case "UTF8":
    case "ENUM":
      return (value) => JSON.stringify(textOf(value));
    case "JSON":
      return formatJson;
    case "DECIMAL":
      return (value) => formatDecimal(value, element.scale ?? 0);
    case "DATE":
      return (value) => `"${formatDay(Number(integerOf(value)))}"`;
    case "TIMESTAMP_MILLIS":
      return timestampFormat("MILLIS", true);
    case "TIMESTAMP_MICROS":
      return timestampFormat("MICROS", true);
    case "TIME_MILLIS":
      return timeFormat("MILLIS", false);
    case "TIME_MICROS":
      return timeFormat("MICROS", false);
    case "UUID":
      return formatUuid;
    case "FLOAT16":
      return (value) => formatFloat(shortestFloat(viewOf(value).getFloat16(0, true), Math.f16round));
    case "INTERVAL":
      return formatInterval;
  }
  if (type === "INT96") return formatInt96;
  if (type === "FLOAT") return (value) => formatFloat(shortestFloat(Number(value)));
  if (type === "DOUBLE") return (value) => formatFloat(Number(value));
  return (value) => (value instanceof Uint8Array ? `"${value.toBase64()}"` : String(value));
}

function formatJson(value: PhysicalValue): string {
  const text = textOf(value);
  if (!isJson(text)) throw new InvalidScalar("invalid JSON; save the column as text");
  return toJsonLine(text);
}

function formatUuid(value: PhysicalValue): string {
  const hex = bytesOf(value).toHex();
  return `"${hex.slice(0, 8)}-${hex.slice(8, 12)}-${hex.slice(12, 16)}-${hex.slice(16, 20)}-${hex.slice(20)}"`;
}

function formatFloat(value: number): string {
  return Number.isFinite(value) ? String(value) : `"${value}"`;
}

function formatDecimal(value: PhysicalValue, scale: number): string {
  const unscaled = value instanceof Uint8Array ? BigInt.asIntN(8 * value.length, BigInt(`0x0${value.toHex()}`)) : integerOf(value);
  const digits = String(unscaled < 0n ? -unscaled : unscaled).padStart(scale + 1, "0");
  return `${unscaled < 0n ? "-" : ""}${scale === 0 ? digits : `${digits.slice(0, -scale)}.${digits.slice(-scale)}`}`;
}

function timestampFormat(unit: TimeUnit, isUtc: boolean): ScalarFormat {
  return (value) => formatTimestamp(integerOf(value) * NANOSECONDS[unit], isUtc);
}

function timeFormat(unit: TimeUnit, isUtc: boolean): ScalarFormat {
  return (value) => `"${formatTime(Number(integerOf(value) * NANOSECONDS[unit]))}${isUtc ? "Z" : ""}"`;
}

function formatInt96(value: PhysicalValue): string {
  const packed = integerOf(value);
  return formatTimestamp(((packed >> 64n) - UNIX_EPOCH_DAY) * DAY_NS + BigInt.asUintN(64, packed), false);
}

function formatTimestamp(nanoseconds: bigint, isUtc: boolean): string {
  const remainder = nanoseconds % DAY_NS;
  const inDay = remainder < 0n ? remainder + DAY_NS : remainder;
  const day = formatDay(Number((nanoseconds - inDay) / DAY_NS));
  return day.endsWith("infinity") ? `"${day}"` : `"${day}T${formatTime(Number(inDay))}${isUtc ? "Z" : ""}"`;
}

function formatDay(days: number): string {
  if (Math.abs(days) > DAYS_MAX) return days < 0 ? "-infinity" : "infinity";
  if (days !== lastDay.days) lastDay = { days, text: new Date(days * 86_400_000).toISOString().slice(0, -"T00:00:00.000Z".length) };
  return lastDay.text;
}

/** The fraction has 0, 3, 6 or 9 digits, so the same time reads the same in every unit. */
function formatTime(nanoseconds: number): string {
  const seconds = Math.trunc(nanoseconds / SECOND_NS);
  const clock = `${padded(seconds / 3600, 2)}:${padded((seconds / 60) % 60, 2)}:${padded(seconds % 60, 2)}`;
  const fraction = nanoseconds % SECOND_NS;
  if (fraction === 0) return clock;
  if (fraction % 1_000_000 === 0) return `${clock}.${padded(fraction / 1_000_000, 3)}`;
  return `${clock}.${fraction % 1000 === 0 ? padded(fraction / 1000, 6) : padded(fraction, 9)}`;
}

function padded(value: number, digits: number): string {
  return String(Math.floor(value)).padStart(digits, "0");
}

/** Returns an ISO 8601 duration. */
function formatInterval(value: PhysicalValue): string {
  const view = viewOf(value);
  return `"P${view.getUint32(0, true)}M${view.getUint32(4, true)}DT${view.getUint32(8, true) / 1000}S"`;
}

function textOf(value: PhysicalValue): string {
  const text = decodeUtf8(bytesOf(value));
  if (text === null) throw new InvalidScalar("text that is not UTF-8; save the column as binary");
  return text;
}

function integerOf(value: PhysicalValue): bigint {
  if (value instanceof Uint8Array) throw new InvalidScalar("bytes, although its type needs an integer; save the file again");
  return BigInt(value);
}

function bytesOf(value: PhysicalValue): Uint8Array {
  if (!(value instanceof Uint8Array)) throw new InvalidScalar("a number, although its type needs bytes; save the file again");
  return value;
}

function viewOf(value: PhysicalValue): DataView {
  const { buffer, byteOffset, length } = bytesOf(value);
  return new DataView(buffer, byteOffset, length);
}
