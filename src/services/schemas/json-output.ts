/** Writes JSON as UTF-8, with every digit of each value. Strings are copied as bytes, and many small documents share one buffer. */
import { isUtf8 } from "node:buffer";
import { utf8Encoder } from "../../lib/bytes.ts";
import { DEPTH_MAX } from "../../lib/encoding/json-text.ts";
import { KIB } from "../../lib/units.ts";
import { type BinaryInput, type Integer, Undecodable } from "./binary-input.ts";
import { TYPE_STEP, type TypeName, type TypeNaming } from "./type-names.ts";

const BUFFER_BYTES = 32 * KIB;
const [SPACE, QUOTE, ZERO, BACKSLASH] = [0x20, 0x22, 0x30, 0x5c];
const ESCAPES = Array.from({ length: BACKSLASH + 1 }, (_, code) => JSON.stringify(String.fromCharCode(code)).slice(1, -1));
const DAY_SECONDS = 86_400;
/** The range of `Date`. Databases store `infinity` as an integer beyond it. */
const DAYS_MAX = 100_000_000;
/** Printing a longer number takes quadratic time. Both cover the 1,000 digits that a column of Postgres can declare. */
const DECIMAL_BYTES_MAX = 512;
const DECIMAL_SCALE_MAX = 1000;

/** Returns `"name":`, after a comma unless it is the object's first member. */
export function memberPrefix(name: string, position: number): Uint8Array {
  return utf8Encoder.encode(`${position === 0 ? "" : ","}${JSON.stringify(name)}:`);
}

/** Returns what precedes the type of the field `name`, after another member. */
export function typePrefix(name: string): Uint8Array {
  return memberPrefix(`${name}.${TYPE_STEP}`, 1);
}

const OWN_TYPE_PREFIX = memberPrefix(TYPE_STEP, 0);

export class JsonOutput {
  /** Null unless the document is to have the names of its types. */
  naming: TypeNaming | null = null;
  /** Whether the input may have text that the document does not show, because it is in base64 or in an unknown field. */
  hidesText = false;
  /** Whether the document has an escape for half of a surrogate pair, which only JSON that is copied can have. */
  hasHalfSurrogate = false;
  #buffer = new Uint8Array(0);
  #start = 0;
  #at = 0;
  #bytesMax = 0;
  #depth = 0;
  #isAscii = true;
  #lastDay = { days: 0, text: "1970-01-01" };

  /** Starts a document, and discards an unfinished one. Writing more than `bytesMax` throws `Undecodable`. */
  begin(bytesMax: number, naming: TypeNaming | null): void {
    this.naming = naming;
    this.hidesText = false;
    this.hasHalfSurrogate = false;
    this.#at = this.#start;
    this.#bytesMax = bytesMax;
    this.#depth = 0;
    this.#isAscii = true;
  }

  /** The result is never overwritten. */
  end(): Uint8Array {
    const json = this.#buffer.subarray(this.#start, this.#at);
    if (!this.#isAscii && !isUtf8(json)) throw new Undecodable("a string is not UTF-8");
    this.#start = this.#at;
    return json;
  }

  /** Makes room for this many more bytes. */
  reserve(length: number): void {
    const used = this.#at - this.#start;
    if (used + length > this.#bytesMax) throw new Undecodable(`its JSON would have more than ${this.#bytesMax} bytes`);
    if (this.#at + length <= this.#buffer.length) return;
    const buffer = new Uint8Array(Math.max(BUFFER_BYTES, 2 * used + length));
    buffer.set(this.#buffer.subarray(this.#start, this.#at));
    this.#buffer = buffer;
    this.#start = 0;
    this.#at = used;
  }

  open(bracket: "{" | "["): void {
    if (++this.#depth > DEPTH_MAX) throw new Undecodable(`it is nested more than ${DEPTH_MAX} levels deep`);
    this.ascii(bracket);
  }

  close(bracket: "}" | "]"): void {
    this.#depth -= 1;
    this.ascii(bracket);
  }

  ascii(text: string): void {
    this.reserve(text.length);
    const buffer = this.#buffer;
    const start = this.#at;
    for (let at = 0; at < text.length; at++) buffer[start + at] = text.charCodeAt(at);
    this.#at += text.length;
  }

  raw(json: Uint8Array): void {
    this.reserve(json.length);
    this.#buffer.set(json, this.#at);
    this.#at += json.length;
  }

  /** Writes a member with the name of a type. Without a prefix, it is the first member of an object, and names that object's type. */
  typeMember(name: TypeName, prefix: Uint8Array = OWN_TYPE_PREFIX): void {
    this.raw(prefix);
    this.raw(name[this.naming ?? "full"]);
  }

  /** Copies the next `length` bytes of the input as a string. */
  string(input: BinaryInput, length: Integer): void {
    const start = input.skip(length);
    const { bytes, at: end } = input;
    this.ascii('"');
    for (let at = start; at < end; at++) {
      at = this.#copyUntilEscape(bytes, at, end);
      if (at < end) this.ascii(ESCAPES[bytes[at] ?? 0] ?? "");
    }
    this.ascii('"');
  }

  #copyUntilEscape(bytes: Uint8Array, start: number, end: number): number {
    this.reserve(end - start);
    const buffer = this.#buffer;
    const shift = this.#at - start;
    let bits = 0;
    let at = start;
    for (; at < end; at++) {
      const byte = bytes[at] ?? 0;
      if (byte < SPACE || byte === QUOTE || byte === BACKSLASH) break;
      buffer[at + shift] = byte;
      bits |= byte;
    }
    this.#isAscii &&= bits < 0x80;
    this.#at = at + shift;
    return at;
  }

  base64(bytes: Uint8Array): void {
    this.hidesText ||= bytes.length > 0;
    this.ascii(`"${bytes.toBase64()}"`);
  }

  /** JSON has no NaN or infinity, so those become strings. A large value gets an exponent, so that it does not pass for an exact integer. */
  float(value: number): void {
    if (!Number.isFinite(value)) this.ascii(`"${value}"`);
    else this.ascii(Object.is(value, -0) ? "-0.0" : Math.abs(value) > Number.MAX_SAFE_INTEGER ? value.toExponential() : String(value));
  }

  /** `unscaled` is big-endian two's complement. */
  decimal(unscaled: Uint8Array, scale: number): void {
    if (unscaled.length > DECIMAL_BYTES_MAX || Math.abs(scale) > DECIMAL_SCALE_MAX) throw new Undecodable("a decimal has too many digits");
    const value = BigInt.asIntN(8 * unscaled.length, BigInt(`0x0${unscaled.toHex()}`));
    const digits = String(value < 0n ? -value : value).padStart(scale + 1, "0");
    if (value < 0n) this.ascii("-");
    this.ascii(scale > 0 ? `${digits.slice(0, -scale)}.${digits.slice(-scale)}` : scale < 0 ? `${digits}e${-scale}` : digits);
  }

  /** Like `time` and `timestamp`, it writes a value outside the calendar as a string with its unit, which no column takes for a time. */
  date(days: Integer): void {
    this.ascii(Math.abs(Number(days)) > DAYS_MAX ? `"${days} days"` : `"${this.#dayText(Number(days))}"`);
  }

  /** `count` is in units of 10^-`digits` seconds since midnight. */
  time(count: Integer, digits: number): void {
    const perSecond = 10 ** digits;
    this.ascii('"');
    if (count < 0 || count > DAY_SECONDS * perSecond) this.ascii(`${count}e-${digits} seconds`);
    else this.#clock(Math.floor(Number(count) / perSecond), Number(count) % perSecond, digits);
    this.ascii('"');
  }

  /** `count` is in units of 10^-`digits` seconds since 1970. */
  timestamp(count: Integer, digits: number, zone: "Z" | ""): void {
    const perSecond = 10 ** digits;
    const remainder = typeof count === "number" ? count % perSecond : Number(count % BigInt(perSecond));
    const truncated = typeof count === "number" ? (count - remainder) / perSecond : Number(count / BigInt(perSecond));
    const seconds = remainder < 0 ? truncated - 1 : truncated;
    const days = Math.floor(seconds / DAY_SECONDS);
    this.ascii('"');
    if (Math.abs(days) > DAYS_MAX) this.ascii(`${count}e-${digits} seconds`);
    else {
      this.ascii(this.#dayText(days));
      this.ascii("T");
      this.#clock(seconds - days * DAY_SECONDS, remainder < 0 ? remainder + perSecond : remainder, digits);
      this.ascii(zone);
    }
    this.ascii('"');
  }

  #dayText(days: number): string {
    if (days !== this.#lastDay.days) {
      this.#lastDay = { days, text: new Date(days * DAY_SECONDS * 1000).toISOString().slice(0, -"T00:00:00.000Z".length) };
    }
    return this.#lastDay.text;
  }

  /** The fraction gets 0, 3, 6 or 9 digits, so a time reads the same in every unit. */
  #clock(seconds: number, fraction: number, digits: number): void {
    this.#padded("", Math.floor(seconds / 3600), 2);
    this.#padded(":", Math.floor(seconds / 60) % 60, 2);
    this.#padded(":", seconds % 60, 2);
    const zeros = fraction % 1000 !== 0 ? 0 : fraction % 1_000_000 !== 0 ? 3 : 6;
    if (fraction !== 0) this.#padded(".", fraction / 10 ** zeros, digits - zeros);
  }

  #padded(prefix: string, value: number, digits: number): void {
    this.ascii(prefix);
    this.reserve(digits);
    for (let at = digits - 1, rest = value | 0; at >= 0; at--, rest = (rest / 10) | 0) this.#buffer[this.#at + at] = ZERO + (rest % 10);
    this.#at += digits;
  }
}
