/**
 * Turns Avro straight into JSON with the writer's schema (https://avro.apache.org/docs/1.12.0/specification/). It ignores what only
 * a reader's schema needs, such as defaults and aliases, so it accepts the slightly invalid schemas that registries hold.
 */

import { DEFAULT_DECIMAL, nearestDecimalType } from "../../domain/typed-column.ts";
import { utf8Encoder } from "../../lib/bytes.ts";
import { isJson } from "../../lib/encoding/json-text.ts";
import { isObject } from "../../lib/encoding/json-value.ts";
import { parseBoundedJson } from "../../wire/bounded-json.ts";
import { readWholeBytes } from "./avro-whole-bytes.ts";
import { type BinaryInput, Undecodable } from "./binary-input.ts";
import { type JsonOutput, memberPrefix, typePrefix } from "./json-output.ts";
import { type CompiledSchema, type SchemaSource, unionShape, type ValueDecoder } from "./schema.ts";
import { NO_TYPE, type TypeName, typeNameOf } from "./type-names.ts";

type Definition = Readonly<Record<string, unknown>>;

interface AvroDecoder extends ValueDecoder {
  /** Present in a union. It reads nothing, and returns null if the next value is a record, which names itself. */
  readonly peekBranch?: (input: BinaryInput) => TypeName | null;
}

const BOOLEANS = ["false", "true"];
const NULL: ValueDecoder = { shape: null, write: (_, output) => output.ascii("null") };
const INTEGER: ValueDecoder = { shape: "long", write: (input, output) => output.ascii(String(input.zigzag())) };
const STRING: ValueDecoder = { shape: "string", write: (input, output) => output.string(input, input.zigzag()) };
const DATE: ValueDecoder = { shape: "date", write: (input, output) => output.date(input.zigzag()) };

const PRIMITIVES: Readonly<Record<string, ValueDecoder>> = {
  null: NULL,
  boolean: { shape: "boolean", write: (input, output) => output.ascii(choose(BOOLEANS, input.byte(), "a boolean")) },
  int: INTEGER,
  long: INTEGER,
  float: { shape: "double", write: (input, output) => output.float(input.float()) },
  double: { shape: "double", write: (input, output) => output.float(input.fixed(8).getFloat64(0, true)) },
  bytes: binary({}, readBytes),
  string: STRING,
};

/** By the underlying type and the logical one. Debezium gives its own in `connect.name`. */
const LOGICAL_TYPES: Readonly<Record<string, ValueDecoder>> = {
  "int date": DATE,
  "int time-millis": time(3),
  "long time-micros": time(6),
  "long timestamp-millis": timestamp(3, "Z"),
  "long timestamp-micros": timestamp(6, "Z"),
  "long timestamp-nanos": timestamp(9, "Z"),
  "long local-timestamp-millis": timestamp(3, ""),
  "long local-timestamp-micros": timestamp(6, ""),
  "long local-timestamp-nanos": timestamp(9, ""),
  "int io.debezium.time.Date": DATE,
  "int io.debezium.time.Time": time(3),
  "long io.debezium.time.MicroTime": time(6),
  "long io.debezium.time.NanoTime": time(9),
  "long io.debezium.time.Timestamp": timestamp(3, ""),
  "long io.debezium.time.MicroTimestamp": timestamp(6, ""),
  "long io.debezium.time.NanoTimestamp": timestamp(9, ""),
  "string io.debezium.time.ZonedTimestamp": { ...STRING, shape: "timestamp" },
};

/** How Debezium writes a `numeric` without a declared scale. */
const VARIABLE_DECIMAL_NAME = "io.debezium.data.VariableScaleDecimal";
const VARIABLE_DECIMAL: ValueDecoder = {
  shape: DEFAULT_DECIMAL,
  write(input, output) {
    const scale = Number(input.zigzag());
    output.decimal(readBytes(input), scale);
  },
};

/** Throws if the schema is invalid. */
export function compileAvro({ text, references, avroBytes }: SchemaSource): CompiledSchema {
  const types = new AvroTypes();
  for (const reference of references) types.compile(parseBoundedJson(reference.text, "a referenced schema"), "");
  const schema: unknown = isJson(text) ? parseBoundedJson(text, "the schema") : text;
  const definition: Definition = isObject(schema) ? schema : { type: schema };
  const readWhole = (input: BinaryInput): Uint8Array => readWholeBytes(input, avroBytes, definition.logicalType === "decimal");
  const decoder = definition.type === "bytes" ? binary(definition, readWhole) : types.compile(schema, "");
  return () => decoder;
}

class AvroTypes {
  readonly #byFullName = new Map(Object.entries(PRIMITIVES));

  compile(schema: unknown, namespace: string): AvroDecoder {
    if (Array.isArray(schema)) return union(schema.map((branch) => this.#compileBranch(branch, namespace)));
    if (!isObject(schema)) {
      const known = this.#byFullName.get(`${namespace}.${schema}`) ?? this.#byFullName.get(String(schema));
      if (known === undefined) throw new Error(`the type ${JSON.stringify(schema)} is not defined`);
      return known;
    }
    const { type } = schema;
    if (type === "array") return collection(this.compile(schema.items, namespace), false);
    if (type === "map") return collection(this.compile(schema.values, namespace), true);
    if (type === "bytes") return binary(schema, readBytes);
    if (type === "record" || type === "error" || type === "enum" || type === "fixed") return this.#compileNamed(schema, namespace);
    return LOGICAL_TYPES[`${type} ${schema.logicalType ?? schema["connect.name"]}`] ?? this.compile(type, namespace);
  }

  /** A branch without a name is called by its type, such as `long` or `array`. */
  #compileBranch(schema: unknown, namespace: string): Branch {
    const value = this.compile(schema, namespace);
    return { value, name: value.typeNames?.[0] ?? String(isObject(schema) ? schema.type : schema) };
  }

  #compileNamed(schema: Definition, enclosing: string): ValueDecoder {
    const [name, namespace] = [String(schema.name), schema.namespace ?? enclosing];
    const fullName = name.includes(".") || namespace === "" ? name : `${namespace}.${name}`;
    const define = (decoder: ValueDecoder): ValueDecoder => {
      const named = { ...decoder, typeNames: [fullName] };
      this.#byFullName.set(fullName, named);
      return named;
    };
    if (fullName === VARIABLE_DECIMAL_NAME) return define(VARIABLE_DECIMAL);
    if (schema.type === "enum") return define(enumeration(listIn(schema, "symbols")));
    if (schema.type === "fixed") return define(fixed(schema));
    // Defined before its fields, which may refer to it.
    const fields: Field[] = [];
    const decoder = define(record(typeNameOf(fullName), fields));
    for (const field of listIn(schema, "fields")) {
      if (!isObject(field) || typeof field.name !== "string") throw new Error(`a field of ${fullName} has no name`);
      const value = this.compile(field.type, fullName.replace(/\.?[^.]*$/, ""));
      fields.push({ name: field.name, prefix: memberPrefix(field.name, fields.length), branchPrefix: typePrefix(field.name), value });
    }
    return decoder;
  }
}

interface Field {
  readonly name: string;
  readonly prefix: Uint8Array;
  readonly branchPrefix: Uint8Array;
  readonly value: AvroDecoder;
}

interface Branch {
  readonly name: string;
  readonly value: ValueDecoder;
}

function record(typeName: TypeName, fields: readonly Field[]): ValueDecoder {
  function writeWithTypes(input: BinaryInput, output: JsonOutput): void {
    output.typeMember(typeName);
    for (const field of fields) {
      const branch = field.value.peekBranch?.(input) ?? null;
      if (branch !== null) output.typeMember(branch, field.branchPrefix);
      if (field === fields[0]) output.ascii(",");
      output.raw(field.prefix);
      field.value.write(input, output);
    }
  }
  return {
    shape: () => fields.map(({ name, value }) => [name, value.shape, value.typeNames]),
    write(input, output) {
      output.open("{");
      if (output.naming !== null) writeWithTypes(input, output);
      else {
        for (const { prefix, value } of fields) {
          output.raw(prefix);
          value.write(input, output);
        }
      }
      output.close("}");
    },
  };
}

/** The value stands alone, without the name of its branch that Avro's own JSON encoding has. */
function union(branches: readonly Branch[]): AvroDecoder {
  const values = branches.map(({ value }) => value);
  const filled = branches.filter(({ value }) => value !== NULL);
  const names = branches.map(({ name, value }) => {
    if (value === NULL) return NO_TYPE;
    return typeof value.shape === "function" ? null : typeNameOf(name);
  });
  return {
    shape: unionShape(filled.map(({ value }) => value.shape)),
    typeNames: filled.map(({ name }) => name),
    write: (input, output) => choose(values, Number(input.zigzag()), "a union").write(input, output),
    peekBranch(input) {
      const start = input.at;
      const index = Number(input.zigzag());
      input.at = start;
      return names[index] ?? null;
    },
  };
}

function enumeration(symbols: readonly unknown[]): ValueDecoder {
  const texts = symbols.map((symbol) => utf8Encoder.encode(JSON.stringify(symbol)));
  return { shape: "string", write: (input, output) => output.raw(choose(texts, Number(input.zigzag()), "an enum")) };
}

function collection(items: ValueDecoder, isMap: boolean): ValueDecoder {
  return {
    shape: "json",
    write(input, output) {
      output.open(isMap ? "{" : "[");
      let separator = "";
      for (let count = Number(input.zigzag()); count !== 0; count = Number(input.zigzag())) {
        // A negative count is followed by the size of the block.
        if (count < 0) input.zigzag();
        // An item can have no bytes, so only the limit of the output bounds their number.
        output.reserve(Math.abs(count));
        for (let left = Math.abs(count); left > 0; left--) {
          output.ascii(separator);
          separator = ",";
          if (isMap) {
            STRING.write(input, output);
            output.ascii(":");
          }
          items.write(input, output);
        }
      }
      output.close(isMap ? "}" : "]");
    },
  };
}

function fixed(schema: Definition): ValueDecoder {
  const size = Number(schema.size);
  if (!Number.isInteger(size)) throw new Error(`${schema.name} has no size`);
  if (schema.logicalType !== "uuid" || size !== 16) return binary(schema, (input) => input.take(size));
  return { shape: "string", write: (input, output) => output.ascii(`"${input.uuid()}"`) };
}

function binary({ logicalType, precision, scale = 0 }: Definition, read: (input: BinaryInput) => Uint8Array): ValueDecoder {
  if (logicalType !== "decimal" || typeof scale !== "number" || !Number.isInteger(scale)) {
    return { shape: "string", write: (input, output) => output.base64(read(input)) };
  }
  return { shape: nearestDecimalType(Number(precision), scale), write: (input, output) => output.decimal(read(input), scale) };
}

function time(digits: number): ValueDecoder {
  return { shape: "string", write: (input, output) => output.time(input.zigzag(), digits) };
}

/** A column keeps only microseconds, so nanoseconds stay text. */
function timestamp(digits: number, zone: "Z" | ""): ValueDecoder {
  const shape = digits > 6 ? "string" : zone === "Z" ? "timestamp" : "timestamp_ntz";
  return { shape, write: (input, output) => output.timestamp(input.zigzag(), digits, zone) };
}

function readBytes(input: BinaryInput): Uint8Array {
  return input.take(input.zigzag());
}

function choose<T>(choices: readonly T[], index: number, what: string): T {
  const chosen = choices[index];
  if (chosen === undefined) throw new Undecodable(`${what} has the invalid index ${index}`);
  return chosen;
}

function listIn(schema: Definition, member: string): readonly unknown[] {
  const list = schema[member];
  if (!Array.isArray(list)) throw new Error(`${schema.name} has no ${member}`);
  return list;
}
