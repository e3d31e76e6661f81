/** Reads the numbers that Avro and Protobuf are made of, and never past the end. */
import { shortestFloat } from "../../lib/encoding/shortest-float.ts";

/** A record does not match its schema, or is beyond a limit. */
export class Undecodable extends Error {}

/** A record can be read in more than one way. */
export class Ambiguous extends Undecodable {}

/** A bigint only if a number could not hold it exactly. */
export type Integer = number | bigint;

const VARINT_BYTES_MAX = 10;
const scratch = new DataView(new ArrayBuffer(8));

export class BinaryInput {
  constructor(
    readonly bytes: Uint8Array,
    public at: number = 0,
    public end: number = bytes.length,
  ) {}

  /** Skips `length` bytes, and returns where they start. */
  skip(length: Integer): number {
    const start = this.at;
    if (length < 0 || length > this.end - start) throw new Undecodable("it ends in the middle of a value");
    this.at += Number(length);
    return start;
  }

  take(length: Integer): Uint8Array {
    return this.bytes.subarray(this.skip(length), this.at);
  }

  rest(): Uint8Array {
    return this.take(this.end - this.at);
  }

  uuid(): string {
    const hex = this.take(16).toHex();
    return hex.replace(/^(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
  }

  byte(): number {
    return this.bytes[this.skip(1)] ?? 0;
  }

  /** Unsigned, with at most 64 bits. */
  varint(): Integer {
    const start = this.at;
    let value = 0;
    for (let weight = 1, byte = 0x80; byte >= 0x80; weight *= 0x80) {
      if (this.at - start === VARINT_BYTES_MAX) throw new Undecodable("an integer has more than 64 bits");
      byte = this.byte();
      value += (byte & 0x7f) * weight;
    }
    if (value <= Number.MAX_SAFE_INTEGER) return value;
    const exact = this.bytes.subarray(start, this.at).reduceRight((sum, byte) => (sum << 7n) | BigInt(byte & 0x7f), 0n);
    return BigInt.asUintN(64, exact);
  }

  zigzag(): Integer {
    const value = this.varint();
    if (typeof value === "bigint") return (value >> 1n) ^ -(value & 1n);
    return (value & 1) === 0 ? value / 2 : -(value + 1) / 2;
  }

  /** Has 32 bits, and is returned with the digits that its writer gave it. */
  float(): number {
    return shortestFloat(this.fixed(4).getFloat32(0, true));
  }

  /** Returns a view that has the next bytes at its start, until the next call. */
  fixed(length: 4 | 8): DataView {
    const start = this.skip(length);
    for (let at = 0; at < length; at++) scratch.setUint8(at, this.bytes[start + at] ?? 0);
    return scratch;
  }
}
