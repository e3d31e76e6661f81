/**
 * Turns Protobuf straight into JSON. protobufjs only parses the schema: its decoder would build every object of a record before the
 * limit on the output could apply. Import this file on first use.
 */
import protobuf from "protobufjs";
import { DEFAULT_DECIMAL, nearestDecimalType } from "../../domain/typed-column.ts";
import { decodeUtf8, utf8Encoder } from "../../lib/bytes.ts";
import { type BinaryInput, Undecodable } from "./binary-input.ts";
import { type JsonOutput, memberPrefix, typePrefix } from "./json-output.ts";
import { addBuiltInTypes } from "./protobuf-imports.ts";
import { hasRepeatedKey, presumedMapsIn } from "./protobuf-maps.ts";
import { LENGTH, MessageFields, SCALARS, signed, VARINT, type WireDecoder } from "./protobuf-wire.ts";
import type { CompiledSchema, SchemaSource, Shape } from "./schema.ts";
import { NO_TYPE, type TypeName, typeNameOf } from "./type-names.ts";

/** Writes a message, or one of its fields. */
interface FieldsDecoder {
  readonly shape: Shape;
  write(fields: MessageFields, output: JsonOutput): void;
}

const DECIMAL_NAME = ".confluent.type.Decimal";
/** The messages that stand for their only field. */
const WRAPPER_NAME = /^\.google\.protobuf\.(?:Struct|(?:Double|Float|U?Int(?:32|64)|Bool|String|Bytes|List)Value)$/;
const WELL_KNOWN: Readonly<Record<string, FieldsDecoder>> = {
  ".google.protobuf.Timestamp": {
    shape: "timestamp",
    write: (fields, output) => output.timestamp(BigInt(fields.integer(1, 64)) * 1_000_000_000n + BigInt(fields.integer(2, 32)), 9, "Z"),
  },
  ".google.type.Date": {
    shape: "date",
    write: (fields, output) =>
      output.ascii(`"${[4, 2, 2].map((digits, at) => String(fields.integer(at + 1, 32)).padStart(digits, "0")).join("-")}"`),
  },
  [DECIMAL_NAME]: {
    shape: DEFAULT_DECIMAL,
    write: (fields, output) => output.decimal(fields.last(1, LENGTH).rest(), Number(fields.integer(3, 32))),
  },
};

/** Throws if the schema is invalid. */
export function compileProtobuf({ text, references }: SchemaSource): CompiledSchema {
  const root = new protobuf.Root();
  const parse = (source: string) => protobuf.parse(source, root, { keepCase: true });
  const file = parse(text);
  // Taken before other files add their messages to the same package.
  const messages = messagesIn(file.package ? root.define(file.package) : root);
  const files = [file, ...references.map((reference) => parse(reference.text))];
  addBuiltInTypes(
    root,
    files.flatMap(({ imports = [], weakImports = [] }) => [...imports, ...weakImports]),
  );
  // Extensions of unknown messages declare options, which do not affect records.
  root.deferred = [];
  root.resolveAll();
  const presumedMaps = new Set([text, ...references.map((reference) => reference.text)].flatMap(presumedMapsIn));
  const types = new ProtobufTypes(outermostOf(messages), presumedMaps);
  return (frame) => types.message(selectMessage(messages, frame));
}

function messagesIn({ nestedArray }: protobuf.NamespaceBase): protobuf.Type[] {
  return nestedArray.filter((nested) => nested instanceof protobuf.Type);
}

/** Returns the messages that are part of no other. Each is there to be a record. */
function outermostOf(messages: readonly protobuf.Type[]): protobuf.Type[] {
  const partsOf = (type: protobuf.Type): unknown[] => [
    ...type.fieldsArray.map(({ resolvedType }) => resolvedType),
    ...messagesIn(type).flatMap(partsOf),
  ];
  const parts = new Set(messages.flatMap((message) => partsOf(message).filter((part) => part !== message)));
  return messages.filter((message) => !parts.has(message));
}

/** The frame has a list of indexes that leads to a message of the file. An empty list stands for the first. */
function selectMessage(messages: readonly protobuf.Type[], frame: BinaryInput): protobuf.Type {
  const count = frame.zigzag();
  let type = messages[count === 0 ? 0 : Number(frame.zigzag())];
  for (let level = 1; level < count && type !== undefined; level++) type = messagesIn(type)[Number(frame.zigzag())];
  if (type === undefined || count < 0) throw new Undecodable("it names a message that the schema does not have");
  return type;
}

class ProtobufTypes {
  readonly #messages = new Map<protobuf.Type, WireDecoder>();

  constructor(
    private readonly outermost: readonly protobuf.Type[],
    /** The full names of fields. */
    private readonly presumedMaps: ReadonlySet<string>,
  ) {}

  message(type: protobuf.Type): WireDecoder {
    const known = this.#messages.get(type);
    if (known !== undefined) return known;
    const { shape, write } = WELL_KNOWN[type.fullName] ?? this.#body(type);
    const typeNames = (this.outermost.includes(type) ? this.outermost : [type]).map(nameOf);
    const decoder: WireDecoder = { wireType: LENGTH, shape, typeNames, write: (input, output) => write(new MessageFields(input), output) };
    this.#messages.set(type, decoder);
    return decoder;
  }

  #body(type: protobuf.Type): FieldsDecoder {
    const { fullName, fieldsArray, fieldsById } = type;
    const [first] = fieldsArray;
    if (first !== undefined && WRAPPER_NAME.test(fullName)) return this.#field(first);
    const compile = () => fieldsArray.map((field, at) => ({ field, prefix: memberPrefix(field.name, at), ...this.#field(field) }));
    let compiled: ReturnType<typeof compile> | undefined;
    // On first use, because a field may have this type again.
    const members = () => (compiled ??= compile());
    if (fullName === ".google.protobuf.Value") {
      const write: FieldsDecoder["write"] = (fields, output) => {
        const member = members().find(({ field }) => field !== first && isSet(field, fields));
        if (member === undefined) output.ascii("null");
        else member.write(fields, output);
      };
      return { shape: "json", write };
    }
    const writeTypes = typesWriter(type);
    return {
      shape: () => [
        ...members().map(({ field, shape }) => [field.name, shape] as const),
        ...oneofsOf(type).map(({ name, oneof }) => [name, null, oneof] as const),
      ],
      write(fields, output) {
        output.hidesText ||= fields.hasOtherThan(fieldsById);
        output.open("{");
        if (output.naming !== null) writeTypes(fields, output);
        for (const { prefix, write } of members()) {
          output.raw(prefix);
          write(fields, output);
        }
        output.close("}");
      },
    };
  }

  /** An absent field is null if the schema can tell it from a zero, and else that zero. */
  #field(field: protobuf.Field): FieldsDecoder {
    const { id, resolvedType } = field;
    const isMessage = resolvedType instanceof protobuf.Type;
    if (field instanceof protobuf.MapField) return map(id, field.keyType, this.#value(field));
    const value = this.#value(field);
    if (field.repeated) return this.#list(field, value);
    const isNullable = isMessage || Boolean(field.hasPresence);
    return {
      shape: resolvedType?.fullName === DECIMAL_NAME ? decimalShapeOf(field) : value.shape,
      write(fields, output) {
        if (isNullable && !isSet(field, fields)) output.ascii("null");
        else value.write(isMessage ? fields.merged(id) : fields.last(id, value.wireType), output);
      },
    };
  }

  /** A registry that was given a compiled schema may spell a map out as a list of entries. */
  #list({ id, fullName, resolvedType }: protobuf.Field, item: WireDecoder): FieldsDecoder {
    const asList = repeated(id, item, "[", "]");
    if (!(resolvedType instanceof protobuf.Type)) return asList;
    const isDeclared = Boolean(resolvedType.getOption("map_entry"));
    const { 1: key, 2: value } = resolvedType.fieldsById;
    if (key === undefined || value === undefined || !(isDeclared || this.presumedMaps.has(fullName))) return asList;
    const asMap = map(id, key.type, this.#value(value));
    if (isDeclared) return asMap;
    const { wireType } = scalar(key.type);
    return { shape: "json", write: (fields, output) => (hasRepeatedKey(fields, id, wireType) ? asList : asMap).write(fields, output) };
  }

  #value({ type, resolvedType }: protobuf.FieldBase): WireDecoder {
    if (resolvedType === null) return scalar(type);
    return resolvedType instanceof protobuf.Type ? this.message(resolvedType) : enumeration(resolvedType);
  }
}

function nameOf({ fullName }: protobuf.Type): string {
  return fullName.slice(1);
}

/** Leaves out those that the parser makes for `optional` fields. */
function oneofsOf({ oneofsArray }: protobuf.Type): protobuf.OneOf[] {
  return oneofsArray.filter(({ isProto3Optional }) => !isProto3Optional);
}

/** Writes the members that precede a message's fields. A `oneof` has the name of its field that is set, because two can have one type. */
function typesWriter(type: protobuf.Type): FieldsDecoder["write"] {
  const typeName = typeNameOf(nameOf(type));
  const isAny = type.fullName === ".google.protobuf.Any";
  const oneofs = oneofsOf(type).map(({ name, fieldsArray }) => ({
    prefix: typePrefix(name),
    choices: fieldsArray.map((field) => ({ field, name: typeNameOf(field.name) })),
  }));
  return (fields, output) => {
    output.typeMember((isAny ? packedTypeOf(fields) : null) ?? typeName);
    for (const { prefix, choices } of oneofs) output.typeMember(choices.find(({ field }) => isSet(field, fields))?.name ?? NO_TYPE, prefix);
    if (type.fieldsArray.length > 0) output.ascii(",");
  };
}

/** The URL in an `Any` ends with the name of the message that it holds. */
function packedTypeOf(fields: MessageFields): TypeName | null {
  const name = decodeUtf8(fields.last(1, LENGTH).rest())?.split("/").at(-1);
  return name ? typeNameOf(name) : null;
}

/** Of the fields of a `oneof`, only the last in the message counts. */
function isSet({ id, partOf }: protobuf.Field, fields: MessageFields): boolean {
  const position = fields.positionOf(id);
  return position >= 0 && (partOf?.fieldsArray.every((other) => fields.positionOf(other.id) <= position) ?? true);
}

/** Confluent's converter gives the digits of a decimal in an option of its field. */
function decimalShapeOf({ parsedOptions }: protobuf.Field): Shape {
  const parameters = (parsedOptions ?? []).flatMap((option) => option["(confluent.field_meta)"]?.params ?? []);
  const numberOf = (name: string): number => Number(parameters.find(({ key }) => String(key).endsWith(name))?.value);
  return nearestDecimalType(numberOf("precision"), numberOf("scale"));
}

function scalar(type: string): WireDecoder {
  const decoder = SCALARS[type];
  if (decoder === undefined) throw new Undecodable(`the type ${type} is not defined`);
  return decoder;
}

/** A value without a name is written as its number. */
function enumeration({ valuesById }: protobuf.Enum): WireDecoder {
  const names = new Map(Object.entries(valuesById).map(([id, name]) => [Number(id), utf8Encoder.encode(JSON.stringify(name))]));
  return {
    wireType: VARINT,
    shape: "string",
    write(input, output) {
      const id = Number(signed(input.varint(), 32));
      const name = names.get(id);
      if (name === undefined) output.ascii(String(id));
      else output.raw(name);
    },
  };
}

function repeated(id: number, item: Omit<WireDecoder, "shape">, opening: "[" | "{", closing: "]" | "}"): FieldsDecoder {
  return {
    shape: "json",
    write(fields, output) {
      let separator = "";
      output.open(opening);
      fields.each(id, item.wireType, (input) => {
        output.ascii(separator);
        separator = ",";
        item.write(input, output);
      });
      output.close(closing);
    },
  };
}

function map(id: number, keyType: string, value: WireDecoder): FieldsDecoder {
  const key = scalar(keyType);
  const quote = keyType === "string" ? "" : '"';
  const write: WireDecoder["write"] = (input, output) => {
    const entry = new MessageFields(input);
    output.ascii(quote);
    key.write(entry.last(1, key.wireType), output);
    output.ascii(`${quote}:`);
    value.write(entry.last(2, value.wireType), output);
  };
  return repeated(id, { wireType: LENGTH, write }, "{", "}");
}
