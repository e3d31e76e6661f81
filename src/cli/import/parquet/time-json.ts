/** Writes Parquet's dates and times as JSON strings in ISO 8601, with every digit. */
import type { TimeUnit } from "hyparquet";
import type { ByteWriter } from "../../../lib/bytes.ts";

const NANOSECONDS: Readonly<Record<TimeUnit, bigint>> = { MILLIS: 1_000_000n, MICROS: 1000n, NANOS: 1n };
const SECOND_NS = 1_000_000_000;
const DAY_NS = BigInt(86_400 * SECOND_NS);
/** The Julian day of 1970-01-01. An INT96 timestamp is a Julian day and the nanoseconds in it. */
const UNIX_EPOCH_DAY = 2_440_588n;
/** The range of `Date`. DuckDB stores `infinity` as the largest integer. */
const DAYS_MAX = 100_000_000;
/** Every part of a time consists of these, and looking one up is several times faster than padding a number. */
const TWO_DIGITS = paddedNumbers(2);
const THREE_DIGITS = paddedNumbers(3);

export type IntegerWriter = (out: ByteWriter, value: bigint) => void;

/** Neighbouring rows often have the same day. */
let lastDay = { days: 0, text: "1970-01-01" };

export function writeDate(out: ByteWriter, days: bigint): void {
  out.ascii(`"${formatDay(Number(days))}"`);
}

export function timeWriter(unit: TimeUnit, isUtc: boolean): IntegerWriter {
  return (out, value) => {
    out.ascii('"');
    writeTime(out, Number(value * NANOSECONDS[unit]), isUtc);
    out.ascii('"');
  };
}

export function timestampWriter(unit: TimeUnit, isUtc: boolean): IntegerWriter {
  const unitNs = Number(NANOSECONDS[unit]);
  const dayUnits = Number(DAY_NS) / unitNs;
  return (out, value) => {
    const units = Number(value);
    // Most timestamps need no arithmetic with `bigint`, which is slow.
    if (units >= 0 && Number.isSafeInteger(units)) {
      const days = Math.floor(units / dayUnits);
      writeTimestamp(out, days, (units - days * dayUnits) * unitNs, isUtc);
    } else writeNanoseconds(out, value * NANOSECONDS[unit], isUtc);
  };
}

export function writeInt96(out: ByteWriter, packed: bigint): void {
  writeNanoseconds(out, ((packed >> 64n) - UNIX_EPOCH_DAY) * DAY_NS + BigInt.asUintN(64, packed), false);
}

function writeNanoseconds(out: ByteWriter, nanoseconds: bigint, isUtc: boolean): void {
  const rest = nanoseconds % DAY_NS;
  const inDay = rest < 0n ? rest + DAY_NS : rest;
  writeTimestamp(out, Number((nanoseconds - inDay) / DAY_NS), Number(inDay), isUtc);
}

function writeTimestamp(out: ByteWriter, days: number, inDayNs: number, isUtc: boolean): void {
  out.ascii('"');
  out.ascii(formatDay(days));
  if (Math.abs(days) <= DAYS_MAX) {
    out.ascii("T");
    writeTime(out, inDayNs, isUtc);
  }
  out.ascii('"');
}

function formatDay(days: number): string {
  if (Math.abs(days) > DAYS_MAX) return days < 0 ? "-infinity" : "infinity";
  if (days !== lastDay.days) lastDay = { days, text: new Date(days * 86_400_000).toISOString().slice(0, -"T00:00:00.000Z".length) };
  return lastDay.text;
}

/** The fraction has 0, 3, 6 or 9 digits, so the same time reads the same in every unit. */
function writeTime(out: ByteWriter, nanoseconds: number, isUtc: boolean): void {
  const seconds = Math.trunc(nanoseconds / SECOND_NS);
  out.ascii(padded(seconds / 3600, 2));
  out.ascii(":");
  out.ascii(padded(remainder(seconds, 3600) / 60, 2));
  out.ascii(":");
  out.ascii(padded(remainder(seconds, 60), 2));
  const fraction = nanoseconds - seconds * SECOND_NS;
  if (fraction !== 0) {
    out.ascii(".");
    if (Number.isInteger(fraction / 1_000_000)) out.ascii(padded(fraction / 1_000_000, 3));
    else out.ascii(Number.isInteger(fraction / 1000) ? padded(fraction / 1000, 6) : padded(fraction, 9));
  }
  if (isUtc) out.ascii("Z");
}

/** Like `%`, which is slow unless the runtime knows that both numbers are small integers. */
function remainder(value: number, divisor: number): number {
  return value - divisor * Math.trunc(value / divisor);
}

function padded(value: number, digits: number): string {
  const whole = Math.floor(value);
  const known = digits === 2 ? TWO_DIGITS[whole] : digits === 3 ? THREE_DIGITS[whole] : undefined;
  return known ?? String(whole).padStart(digits, "0");
}

function paddedNumbers(digits: number): string[] {
  return Array.from({ length: 10 ** digits }, (_, value) => String(value).padStart(digits, "0"));
}
