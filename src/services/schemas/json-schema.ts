/** Records with a JSON Schema are JSON already, and are read like bodies without a schema. The schema only gives the types of their columns. */

import { utf8Encoder } from "../../lib/bytes.ts";
import { hasHalfSurrogate, memberOf, toJsonLine } from "../../lib/encoding/json-text.ts";
import { isObject } from "../../lib/encoding/json-value.ts";
import { parseBoundedJson } from "../../wire/bounded-json.ts";
import { jsonOf } from "../values/json-body.ts";
import { Undecodable } from "./binary-input.ts";
import { type CompiledSchema, type SchemaSource, type Shape, unionShape, type ValueDecoder } from "./schema.ts";
import { TYPE_STEP, typeNameOf } from "./type-names.ts";

const TYPE_SHAPES = new Map<unknown, Shape>([
  ["string", "string"],
  ["integer", "long"],
  ["number", "double"],
  ["boolean", "boolean"],
  ["array", "json"],
  ["object", "json"],
]);

export function compileJsonSchema({ text, references }: SchemaSource): CompiledSchema {
  const documents = new Map<string, unknown>(
    references.map((reference) => [reference.name, parseBoundedJson(reference.text, "a referenced schema")]),
  );
  const shapes = new Map<object, Shape>();

  function shapeOf(schema: unknown, document: unknown): Shape {
    if (!isObject(schema)) return null;
    // The first entry ends a cycle of references.
    if (!shapes.has(schema)) shapes.set(schema, null).set(schema, findShape(schema, document));
    return shapes.get(schema) ?? null;
  }

  function findShape({ $ref, properties, oneOf, anyOf, type, format }: Readonly<Record<string, unknown>>, document: unknown): Shape {
    if (typeof $ref === "string") {
      const [name = "", pointer = ""] = $ref.split("#");
      const target = name === "" ? document : documents.get(name);
      const path = pointer.split("/").slice(1);
      return shapeOf(path.reduce(propertyOf, target), target);
    }
    if (isObject(properties)) return () => Object.entries(properties).map(([name, property]) => [name, shapeOf(property, document)]);
    const branches = oneOf ?? anyOf;
    if (Array.isArray(branches)) return unionShape(branches.flatMap((branch) => shapeOf(branch, document) ?? []));
    if (format === "date-time") return "timestamp";
    return format === "date" ? "date" : unionShape([type].flat().flatMap((name) => TYPE_SHAPES.get(name) ?? []));
  }

  const root = parseBoundedJson(text, "the schema");
  const title = titleOf(root);
  const typeName = title === null ? null : typeNameOf(title);
  const decoder: ValueDecoder = {
    shape: shapeOf(root, root),
    typeNames: title === null ? [] : [title],
    write(input, output) {
      const json = jsonOf(input.rest());
      if (json === null) throw new Undecodable("it is not valid JSON");
      output.hasHalfSurrogate = hasHalfSurrogate(json);
      const line = toJsonLine(json);
      if (output.naming === null || typeName === null || !lacksType(line)) return output.raw(utf8Encoder.encode(line));
      const members = line.slice(1).trimStart();
      output.ascii("{");
      output.typeMember(typeName);
      output.raw(utf8Encoder.encode(members === "}" ? members : `,${members}`));
    },
  };
  return () => decoder;
}

/** Serializers take the title for the name of the record. A schema that declares the field `@type` names its records itself. */
function titleOf(schema: unknown): string | null {
  const title = propertyOf(schema, "title");
  return typeof title === "string" && propertyOf(propertyOf(schema, "properties"), TYPE_STEP) === undefined ? title : null;
}

function lacksType(json: string): boolean {
  return json.startsWith("{") && !(json.includes(TYPE_STEP) && memberOf(json, TYPE_STEP) !== undefined);
}

function propertyOf(value: unknown, name: string): unknown {
  return isObject(value) ? value[name] : undefined;
}
