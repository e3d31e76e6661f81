/** Protobuf's wire format (https://protobuf.dev/programming-guides/encoding/): where a message's fields are, and its scalar types. */
import { ByteWriter, EMPTY_BYTES } from "../../lib/bytes.ts";
import { BinaryInput, type Integer, Undecodable } from "./binary-input.ts";
import type { Shape, ValueDecoder } from "./schema.ts";

export const [VARINT, FIXED_64, LENGTH, GROUP, GROUP_END, FIXED_32] = [0, 1, 2, 3, 4, 5];
/** A group has no length, so each level scans the deeper ones again. */
const GROUP_DEPTH_MAX = 16;
/** Each level of such messages is a copy. */
const MERGED_BYTES_MAX = 64 * 1024;
const ZEROS = new Uint8Array(8);

/** A value with a length is given as an input that has nothing else. */
export interface WireDecoder extends ValueDecoder {
  readonly wireType: number;
}

export class MessageFields {
  /** By field number, three numbers for each occurrence: its wire type, its start and its end. */
  readonly #found = new Map<number, number[]>();
  readonly #bytes: Uint8Array;

  /** Reads the input to its end. */
  constructor(input: BinaryInput) {
    this.#bytes = input.bytes;
    while (input.at < input.end) {
      const tag = Number(input.varint());
      if (tag < 8 || tag >= 2 ** 32) throw new Undecodable("a field has an invalid number");
      const occurrences = this.#found.get(tag >>> 3) ?? [];
      skipValue(input, tag, occurrences, 0);
      this.#found.set(tag >>> 3, occurrences);
    }
  }

  /** Whether it has a field that is not among these, as it does if the writer's class is newer than the registered schema. */
  hasOtherThan(known: Readonly<Record<number, unknown>>): boolean {
    for (const number of this.#found.keys()) if (known[number] === undefined) return true;
    return false;
  }

  /** Returns where the field occurs last, or -1 if it is absent. */
  positionOf(number: number): number {
    return this.#found.get(number)?.at(-1) ?? -1;
  }

  /** Visits each value of a field, packed or not. `visit` must read it. */
  each(number: number, wireType: number, visit: (value: BinaryInput) => void): void {
    const found = this.#found.get(number) ?? [];
    for (let at = 0; at < found.length; at += 3) {
      const value = new BinaryInput(this.#bytes, found[at + 1], found[at + 2]);
      if (found[at] === wireType) visit(value);
      else if (found[at] !== LENGTH) throw wrongWireType(number);
      else while (value.at < value.end) visit(value);
    }
  }

  /** Returns the value of a scalar field, which is zero or empty if it is absent. */
  last(number: number, wireType: number): BinaryInput {
    const found = this.#found.get(number);
    if (found === undefined) return new BinaryInput(wireType === LENGTH ? EMPTY_BYTES : ZEROS);
    if (found.at(-3) !== wireType) throw wrongWireType(number);
    return new BinaryInput(this.#bytes, found.at(-2), found.at(-1));
  }

  /** Returns the value of a message field. One that occurs several times is the concatenation of its parts. */
  merged(number: number): BinaryInput {
    if ((this.#found.get(number)?.length ?? 0) <= 3) return this.last(number, LENGTH);
    const joined = new ByteWriter();
    this.each(number, LENGTH, (part) => joined.bytes(part.rest()));
    if (joined.length > MERGED_BYTES_MAX)
      throw new Undecodable(`field ${number} is a message in parts, with more than ${MERGED_BYTES_MAX} bytes`);
    return new BinaryInput(joined.written());
  }

  integer(number: number, bits: 32 | 64): Integer {
    return signed(this.last(number, VARINT).varint(), bits);
  }
}

/** Adds the value to `occurrences`. A group is noted like a message with a length. */
function skipValue(input: BinaryInput, tag: number, occurrences: number[] | null, depth: number): void {
  const wireType = tag & 7;
  let start = input.at;
  if (wireType === GROUP && depth < GROUP_DEPTH_MAX) {
    let end = start;
    for (let inner = Number(input.varint()); inner !== tag - GROUP + GROUP_END; inner = Number(input.varint())) {
      skipValue(input, inner, null, depth + 1);
      end = input.at;
    }
    occurrences?.push(LENGTH, start, end);
    return;
  }
  if (wireType === VARINT) input.varint();
  else if (wireType === LENGTH) start = input.skip(input.varint());
  else if (wireType === FIXED_64 || wireType === FIXED_32) input.skip(wireType === FIXED_64 ? 8 : 4);
  else throw wrongWireType(tag >>> 3);
  occurrences?.push(wireType, start, input.at);
}

function wrongWireType(number: number): Undecodable {
  return new Undecodable(`field ${number} has the wrong wire type`);
}

export function signed(value: Integer, bits: 32 | 64): Integer {
  return typeof value === "bigint" ? BigInt.asIntN(bits, value) : bits === 32 ? value | 0 : value;
}

function literal(wireType: number, shape: Shape, read: (input: BinaryInput) => Integer | boolean): WireDecoder {
  return { wireType, shape, write: (input, output) => output.ascii(String(read(input))) };
}

export const SCALARS: Readonly<Record<string, WireDecoder>> = {
  bool: literal(VARINT, "boolean", (input) => input.varint() > 0),
  int32: literal(VARINT, "long", (input) => signed(input.varint(), 32)),
  int64: literal(VARINT, "long", (input) => signed(input.varint(), 64)),
  uint32: literal(VARINT, "long", (input) => Number(signed(input.varint(), 32)) >>> 0),
  uint64: literal(VARINT, "decimal(20,0)", (input) => input.varint()),
  sint32: literal(VARINT, "long", (input) => input.zigzag()),
  sint64: literal(VARINT, "long", (input) => input.zigzag()),
  fixed32: literal(FIXED_32, "long", (input) => input.fixed(4).getUint32(0, true)),
  fixed64: literal(FIXED_64, "decimal(20,0)", (input) => input.fixed(8).getBigUint64(0, true)),
  sfixed32: literal(FIXED_32, "long", (input) => input.fixed(4).getInt32(0, true)),
  sfixed64: literal(FIXED_64, "long", (input) => input.fixed(8).getBigInt64(0, true)),
  float: { wireType: FIXED_32, shape: "double", write: (input, output) => output.float(input.float()) },
  double: { wireType: FIXED_64, shape: "double", write: (input, output) => output.float(input.fixed(8).getFloat64(0, true)) },
  string: { wireType: LENGTH, shape: "string", write: (input, output) => output.string(input, input.end - input.at) },
  bytes: { wireType: LENGTH, shape: "string", write: (input, output) => output.base64(input.rest()) },
};
