/** What the decoders of Avro, Protobuf and JSON Schema have in common. */
import type { ColumnType } from "../../domain/typed-column.ts";
import type { BinaryInput } from "./binary-input.ts";
import type { JsonOutput } from "./json-output.ts";

export type RecordPart = "key" | "body";

/** A number, or the GUID that newer serializers can put in a header. */
export type SchemaId = number | string;

/** A schema as the registry has it. It is plain data, so that it can go to another thread. */
export interface SchemaSource {
  /** `AVRO`, `PROTOBUF` or `JSON`. */
  readonly type: string;
  readonly text: string;
  /** All that it refers to, also indirectly. Each comes after those that it needs. */
  readonly references: readonly { readonly name: string; readonly text: string }[];
  /** The stream's setting of this name, if it has one. */
  readonly avroBytes?: "raw" | "prefixed";
}

/** An id that may stand for more than one schema. */
export interface AmbiguousSchema {
  /** The reason and the remedy. */
  readonly ambiguity: string;
}

export type FoundSchema = SchemaSource | AmbiguousSchema;

/** An id that the registry does not have is absent. */
export type SchemaSources = ReadonlyMap<SchemaId, FoundSchema>;

/** Rejects if the registry cannot say whether it has one of the ids. One id can stand for different schemas in keys and in bodies. */
export type LookUpSchemas = (ids: readonly SchemaId[], part: RecordPart) => Promise<SchemaSources>;

/** A column's type, null if the schema does not determine one, or an object. Its fields are listed on demand, because types can be recursive. */
export type Shape = ColumnType | null | (() => Fields);
type Fields = readonly (readonly [name: string, shape: Shape, typeNames?: readonly string[] | undefined])[];

/** Further fields of a schema are not proposed as columns. */
export const FIELDS_MAX = 1000;

export interface ValueDecoder {
  readonly shape: Shape;
  /** The full names of the types among which the schema lets the value choose, or of its only type. */
  readonly typeNames?: readonly string[];
  /** Reads one value and writes it as JSON. Throws `Undecodable`. */
  write(input: BinaryInput, output: JsonOutput): void;
}

/** Selects the type of one record. Only Protobuf has several in a schema, and reads from the frame which it is. */
export type CompiledSchema = (frame: BinaryInput) => ValueDecoder;

export function lengthOf(found: FoundSchema): number {
  if ("ambiguity" in found) return found.ambiguity.length;
  return found.references.reduce((sum, reference) => sum + reference.text.length, found.text.length);
}

/** Returns the shape of a value that has any one of these shapes. */
export function unionShape(shapes: readonly Shape[]): Shape {
  const distinct = [...new Set(shapes)];
  if (distinct.length <= 1) return distinct[0] ?? null;
  // Cached and cut, because unions of unions can list the same fields exponentially often.
  let all: Fields | undefined;
  if (distinct.every((shape) => typeof shape === "function"))
    return () => (all ??= distinct.flatMap((fields) => fields()).slice(0, FIELDS_MAX));
  return distinct.some((shape) => typeof shape === "function" || shape === "json") ? "json" : "string";
}
