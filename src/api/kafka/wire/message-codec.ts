/**
 * Turns a message definition into the functions that read and write one of its versions. They are built on first use.
 *
 * One value serves every version. Reading fills in the defaults of fields that the version lacks. Writing leaves those fields
 * out, and writes null as an empty value where the version does not allow null.
 */
import { concatBytes, EMPTY_BYTES, utf8Encoder } from "../../../lib/bytes.ts";
import { KafkaError } from "./errors.ts";
import { MESSAGE_DEFINITIONS } from "./message-definitions.ts";
import type { Messages } from "./messages.ts";
import { STRING_BYTES_MAX, type WireReader } from "./reader.ts";
import { type Decoded, type Field, type Int64, type Primitive, type RecordChunks, type Sparse, ZERO_UUID } from "./schema.ts";
import { WireWriter } from "./writer.ts";

export type MessageName = keyof Messages;

export interface MessageCodec<Name extends MessageName> {
  readonly isFlexible: boolean;
  read(reader: WireReader): Decoded<Messages[Name]>;
  write(writer: WireWriter, message: Sparse<Messages[Name]>): void;
}

interface Codec<T = unknown> {
  read(reader: WireReader): T;
  write(writer: WireWriter, value: T): void;
}

/** Reads and writes the content that follows a length. */
interface Content<T> {
  readonly empty: T;
  read(reader: WireReader, length: number): T;
  write(writer: WireWriter, value: T, length: Codec<number>): void;
}

interface Version {
  readonly number: number;
  readonly isFlexible: boolean;
}

interface StructField {
  readonly name: string;
  readonly codec: Codec;
  readonly fallback: unknown;
}

type Struct = Record<string, unknown>;

const codecs = new Map<MessageName, MessageCodec<MessageName>[]>();

/** The version must be one that the definition covers. */
export function messageCodec<Name extends MessageName>(name: Name, version: number): MessageCodec<Name> {
  let versions = codecs.get(name);
  if (versions === undefined) {
    versions = [];
    codecs.set(name, versions);
  }
  versions[version] ??= buildMessageCodec(name, version);
  return versions[version] as unknown as MessageCodec<Name>;
}

function buildMessageCodec(name: MessageName, number: number): MessageCodec<MessageName> {
  const { flexibleFrom, fields } = MESSAGE_DEFINITIONS[name]();
  const isFlexible = flexibleFrom !== null && number >= flexibleFrom;
  return { isFlexible, ...structCodec(fields, { number, isFlexible }) } as unknown as MessageCodec<MessageName>;
}

const UUID_BYTES = 16;
const NO_ELEMENTS: readonly unknown[] = Object.freeze([]);

const INT16: Codec<number> = { read: (reader) => reader.int16(), write: (writer, value) => writer.u16(value) };
const INT32: Codec<number> = { read: (reader) => reader.int32(), write: (writer, value) => writer.i32(value) };
const COMPACT_LENGTH: Codec<number> = { read: (reader) => reader.unsignedVarint() - 1, write: (writer, value) => writer.varint(value + 1) };

const FIXED_WIDTH = {
  bool: { read: (reader) => reader.int8() !== 0, write: (writer, value: boolean) => writer.u8(value ? 1 : 0) },
  int8: { read: (reader) => reader.int8(), write: (writer, value: number) => writer.u8(value) },
  int16: INT16,
  int32: INT32,
  int64: { read: (reader) => reader.int64(), write: (writer, value: Int64) => writer.int64(value) },
  uuid: {
    read: (reader) => reader.bytes(UUID_BYTES).toBase64({ alphabet: "base64url", omitPadding: true }),
    write(writer, value: string) {
      const bytes = Buffer.from(value, "base64url");
      if (bytes.length !== UUID_BYTES) throw new KafkaError("UNKNOWN_SERVER_ERROR", `cannot encode ${JSON.stringify(value)} as a UUID`);
      writer.bytes(bytes);
    },
  },
} satisfies Record<string, Codec>;

const STRING: Content<string> = {
  empty: "",
  read: (reader, length) => reader.text(length),
  write(writer, value, length) {
    const bytes = utf8Encoder.encode(value);
    if (bytes.length > STRING_BYTES_MAX) {
      throw new KafkaError("UNKNOWN_SERVER_ERROR", `cannot encode a string of ${bytes.length} bytes, the limit is ${STRING_BYTES_MAX}`);
    }
    length.write(writer, bytes.length);
    writer.bytes(bytes);
  },
};

const BYTES: Content<RecordChunks> = {
  empty: EMPTY_BYTES,
  read: (reader, length) => reader.bytes(length),
  write(writer, value, length) {
    const chunks = value instanceof Uint8Array ? [value] : value;
    let byteCount = 0;
    for (const chunk of chunks) byteCount += chunk.length;
    length.write(writer, byteCount);
    for (const chunk of chunks) if (chunk.length > 0) writer.attach(chunk);
  },
};

const ZERO_VALUES: Readonly<Record<Primitive, unknown>> = {
  bool: false,
  int8: 0,
  int16: 0,
  int32: 0,
  int64: 0,
  uuid: ZERO_UUID,
  string: "",
  bytes: EMPTY_BYTES,
  records: null,
};

function arrayOf(element: Codec, areObjects: boolean): Content<readonly unknown[]> {
  return {
    empty: NO_ELEMENTS,
    read(reader, count) {
      if (count === 0) return NO_ELEMENTS;
      reader.admitElements(count, areObjects);
      const values: unknown[] = [];
      for (let i = 0; i < count; i++) values.push(element.read(reader));
      return values;
    },
    write(writer, values, length) {
      length.write(writer, values.length);
      for (const value of values) element.write(writer, value);
    },
  };
}

function lengthPrefixed<T>(length: Codec<number>, content: Content<T>, isNullable: boolean): Codec<T | null> {
  return {
    read(reader) {
      const count = length.read(reader);
      if (count >= 0) return content.read(reader, count);
      if (isNullable) return null;
      throw reader.malformed("a required field is null");
    },
    write(writer, value) {
      if (value === null && isNullable) length.write(writer, -1);
      else content.write(writer, value ?? content.empty, length);
    },
  };
}

/** A struct that may be null follows a byte that is negative if it is. */
function nullable(struct: Codec<Struct>): Codec<Struct | null> {
  return {
    read: (reader) => (reader.int8() < 0 ? null : struct.read(reader)),
    write(writer, value) {
      FIXED_WIDTH.int8.write(writer, value === null ? -1 : 1);
      if (value !== null) struct.write(writer, value);
    },
  };
}

function fieldCodec([name, type, options = {}]: Field, version: Version): Codec {
  const isNullable = version.number >= (options.nullableFrom ?? Infinity);
  const isCompact = version.isFlexible && options.neverCompact !== true;
  if (options.array === true) {
    return lengthPrefixed(isCompact ? COMPACT_LENGTH : INT32, arrayOf(fieldCodec([name, type], version), type !== "int32"), isNullable);
  }
  if (typeof type !== "string") return isNullable ? nullable(structCodec(type, version)) : structCodec(type, version);
  if (type === "string") return lengthPrefixed(isCompact ? COMPACT_LENGTH : INT16, STRING, isNullable);
  if (type === "bytes" || type === "records") return lengthPrefixed(isCompact ? COMPACT_LENGTH : INT32, BYTES, isNullable);
  return FIXED_WIDTH[type];
}

function defaultOf([, type, options = {}]: Field): unknown {
  if (options.default !== undefined) return options.default;
  if (options.array === true) return NO_ELEMENTS;
  return typeof type === "string" ? ZERO_VALUES[type] : Object.freeze(defaultStruct(type));
}

function defaultStruct(fields: readonly Field[]): Struct {
  return Object.fromEntries(fields.map((field) => [field[0], defaultOf(field)]));
}

function structCodec(fields: readonly Field[], version: Version): Codec<Struct> {
  const defaults = defaultStruct(fields);
  const positional: StructField[] = [];
  const tagged: StructField[] = [];
  for (const field of fields) {
    const [name, , { from = 0, to = Infinity, tag } = {}] = field;
    if (version.number < from || version.number > to) continue;
    const entry = { name, codec: fieldCodec(field, version), fallback: defaults[name] };
    if (tag === undefined) positional.push(entry);
    else tagged[tag] = entry;
  }
  return compileStruct(defaults, positional, version.isFlexible ? tagged : null);
}

/**
 * Generates code with the fields' names, which come only from the definitions. A loop that all structs share is several times slower,
 * and a Fetch without a session has a struct for every partition. `tagged` is null unless the version is flexible.
 */
function compileStruct(defaults: Struct, positional: readonly StructField[], tagged: readonly StructField[] | null): Codec<Struct> {
  const constants = positional.map((_, at) => `const codec${at} = positional[${at}].codec;`);
  const reads = Object.keys(defaults).map((name) => {
    const at = positional.findIndex((field) => field.name === name);
    return at < 0 ? `${name}: defaults.${name}` : `${name}: codec${at}.read(reader)`;
  });
  const writes = positional.map(
    ({ name }, at) => `codec${at}.write(writer, struct.${name} === undefined ? defaults.${name} : struct.${name});`,
  );
  const hasTags = tagged?.flatMap(({ name }) => `struct.${name} !== undefined`).join(" || ") || "false";
  const source = `${constants.join("")}
    return {
      read(reader) {
        const struct = { ${reads.join()} };
        if (tagged !== null) readTaggedFields(reader, tagged, struct);
        return struct;
      },
      write(writer, struct) {
        ${writes.join("")}
        if (${hasTags}) writeTaggedFields(writer, tagged, struct);
        else if (tagged !== null) writer.u8(0);
      },
    };`;
  const scope = { defaults, positional, tagged, readTaggedFields, writeTaggedFields };
  return new Function(...Object.keys(scope), source)(...Object.values(scope));
}

/** `fields` is indexed by tag. Unknown tags are skipped. */
function readTaggedFields(reader: WireReader, fields: readonly StructField[], struct: Struct): void {
  const count = reader.unsignedVarint();
  reader.admitElements(count, false);
  for (let i = 0; i < count; i++) {
    const field = fields[reader.unsignedVarint()];
    const start = reader.skip(reader.unsignedVarint());
    if (field === undefined) continue;
    const { at: fieldEnd, end } = reader;
    reader.at = start;
    reader.end = fieldEnd;
    struct[field.name] = field.codec.read(reader);
    reader.at = fieldEnd;
    reader.end = end;
  }
}

/** `fields` is indexed by tag. A field that has its default value is left out. */
function writeTaggedFields(writer: WireWriter, fields: readonly StructField[], struct: Struct): void {
  const present: (readonly [tag: number, bytes: Uint8Array])[] = [];
  fields.forEach(({ name, codec, fallback }, tag) => {
    const value = struct[name];
    if (value === undefined || Bun.deepEquals(value, fallback)) return;
    const content = new WireWriter();
    codec.write(content, value);
    present.push([tag, concatBytes(content.chunks())]);
  });
  writer.varint(present.length);
  for (const [tag, bytes] of present) {
    writer.varint(tag);
    writer.lengthPrefixed(bytes);
  }
}
