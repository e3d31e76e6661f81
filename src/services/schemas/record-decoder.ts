/**
 * Turns the keys and bodies that a schema registry's serializers write into JSON. `load` fetches the schemas of some records, and
 * `decode` is then synchronous. Its time and memory are proportional to the size of the record and its schema.
 *
 * A frame is a zero byte and a 32-bit id, or a one and a GUID. It starts the key or the body, or is in a header.
 */

import type { ColumnType } from "../../domain/typed-column.ts";
import type { StoredRecord } from "../../engine/records/record.ts";
import { messageOf } from "../../lib/errors.ts";
import { boundedText } from "../../lib/plain-text.ts";
import { PROBLEM_CHARACTERS_MAX } from "../../lib/telemetry/loop-stats.ts";
import { KIB, MIB } from "../../lib/units.ts";
import { optionOf, type StoredSections } from "../../wire/stream-settings.ts";
import { compileAvro } from "./avro.ts";
import { Ambiguous, BinaryInput, Undecodable } from "./binary-input.ts";
import { JsonOutput } from "./json-output.ts";
import { compileJsonSchema } from "./json-schema.ts";
import {
  type CompiledSchema,
  FIELDS_MAX,
  type FoundSchema,
  type LookUpSchemas,
  lengthOf,
  type RecordPart,
  type SchemaId,
  type Shape,
} from "./schema.ts";
import { TYPE_STEP, type TypeNaming } from "./type-names.ts";

export type EncodedRecord = Pick<StoredRecord, "key" | "headers" | "body">;

interface DecodedValue {
  /** UTF-8 on one line. */
  readonly json: Uint8Array;
  readonly shape: Shape;
  readonly typeNames: readonly string[] | undefined;
  /** Whether the stored bytes may have text that the JSON does not show. */
  readonly hidesText: boolean;
  /** Whether the JSON has an escape for half of a surrogate pair, which some parsers reject. */
  readonly hasHalfSurrogate: boolean;
  readonly problem?: undefined;
  readonly isAmbiguous?: undefined;
}

interface DecodingFailure {
  readonly json?: undefined;
  readonly hidesText?: undefined;
  readonly hasHalfSurrogate?: undefined;
  readonly problem: string;
  /** Whether it can be read in several ways, so that an earlier reading cannot be trusted either. */
  readonly isAmbiguous?: boolean;
}

export type Decoded = DecodedValue | DecodingFailure;

/** Ends the names of the headers that can hold a frame. */
export const FRAME_HEADER_SUFFIX = "_schema_id";
const HEADER_NAMES: Readonly<Record<RecordPart, string>> = { key: `__key${FRAME_HEADER_SUFFIX}`, body: `__value${FRAME_HEADER_SUFFIX}` };
const INPUT_BYTES_MAX = 4 * MIB;
const OUTPUT_BYTES_MAX = 16 * MIB;
/** JSON repeats the names of fields, and spells out the nulls and zeros for which a record has one byte or none. */
const OUTPUT_PER_INPUT_BYTE = 256;
const OUTPUT_PER_SCHEMA_CHARACTER = 4;
const FIELD_DEPTH_MAX = 3;
const LISTED_NAMES_MAX = 20;

/** A compiled schema lives as long as the cache holds its source. */
const compiledSchemas = new WeakMap<FoundSchema, Promise<CompiledSchema>>();

/** Returns the parts of a stream's records that its settings declare as framed. */
export function framedPartsOf(settings: Partial<StoredSections>): readonly RecordPart[] {
  return (["key", "body"] as const).filter((part) => optionOf(settings, part === "key" ? "keyFormat" : "valueFormat") === "registry");
}

/** The schemas of a stream's keys, or of its bodies. */
class PartSchemas {
  readonly loaded = new Map<SchemaId, { readonly select: CompiledSchema; readonly spareBytes: number }>();
  readonly requested = new Set<SchemaId | null>([null]);
}

export class RecordDecoder {
  readonly #schemas: Readonly<Record<RecordPart, PartSchemas>> = { key: new PartSchemas(), body: new PartSchemas() };
  readonly #output = new JsonOutput();

  constructor(
    private readonly parts: readonly RecordPart[],
    private readonly lookUp: LookUpSchemas,
  ) {}

  /** Whether the record has a schema that no `load` has asked for. */
  isNew(record: EncodedRecord): boolean {
    return this.parts.some((part) => !this.#schemas[part].requested.has(idOf(record, part)));
  }

  /** Rejects like `lookUp`. */
  async load(records: readonly EncodedRecord[]): Promise<void> {
    for (const part of this.parts) await this.#loadPart(records, part);
  }

  async #loadPart(records: readonly EncodedRecord[], part: RecordPart): Promise<void> {
    const { loaded, requested } = this.#schemas[part];
    const ids = new Set<SchemaId>();
    for (const record of records) {
      const id = idOf(record, part);
      if (id !== null && !loaded.has(id)) ids.add(id);
    }
    if (ids.size === 0) return;
    for (const id of ids) requested.add(id);
    for (const [id, source] of await this.lookUp([...ids], part)) {
      const compiled = compiledSchemas.get(source) ?? compile(source).catch(rejectRecords);
      compiledSchemas.set(source, compiled);
      loaded.set(id, { select: await compiled, spareBytes: KIB + OUTPUT_PER_SCHEMA_CHARACTER * lengthOf(source) });
    }
  }

  /**
   * The record must have been loaded. Returns null if the part is null, has no frame, or is not one to decode. Never throws. With a
   * `naming`, the JSON also has the names of its types.
   */
  decode(record: EncodedRecord, part: RecordPart, naming: TypeNaming | null = null): Decoded | null {
    const bytes = record[part];
    if (bytes === null || !this.parts.includes(part)) return null;
    const input = new BinaryInput(bytes);
    const frame = headerFrameOf(record, part) ?? input;
    const id = readId(frame);
    if (id === null) return null;
    const schema = this.#schemas[part].loaded.get(id);
    if (schema === undefined) return { problem: `the ${part} has the schema ${id}, which was not found in the registry` };
    try {
      if (bytes.length > INPUT_BYTES_MAX) throw new Undecodable(`it has more than ${INPUT_BYTES_MAX} bytes`);
      const { shape, typeNames, write } = schema.select(frame);
      this.#output.begin(Math.min(OUTPUT_BYTES_MAX, OUTPUT_PER_INPUT_BYTE * bytes.length + schema.spareBytes), naming);
      write(input, this.#output);
      if (input.at < input.end) throw new Undecodable("more bytes follow its last field");
      const json = this.#output.end();
      return { json, shape, typeNames, hidesText: this.#output.hidesText, hasHalfSurrogate: this.#output.hasHalfSurrogate };
    } catch (error) {
      // Any error counts, because a schema is input too, and can for example exhaust the stack.
      const problem = boundedText(`the ${part} cannot be decoded with the schema ${id}: ${messageOf(error)}`, PROBLEM_CHARACTERS_MAX);
      return { problem, isAmbiguous: error instanceof Ambiguous };
    }
  }
}

function idOf(record: EncodedRecord, part: RecordPart): SchemaId | null {
  const bytes = record[part];
  return bytes === null ? null : readId(headerFrameOf(record, part) ?? new BinaryInput(bytes));
}

export function hasHeaderFrame(record: EncodedRecord, part: RecordPart): boolean {
  const frame = headerFrameOf(record, part);
  return frame !== null && readId(frame) !== null;
}

function headerFrameOf({ headers }: EncodedRecord, part: RecordPart): BinaryInput | null {
  const value = headers.findLast(({ name }) => name === HEADER_NAMES[part])?.value ?? null;
  return value === null ? null : new BinaryInput(value);
}

function readId(frame: BinaryInput): SchemaId | null {
  const version = frame.end > 4 ? frame.byte() : null;
  if (version === 1 && frame.end > 16) return frame.uuid();
  const id = version === 0 ? frame.fixed(4).getInt32(0) : -1;
  return id < 0 ? null : id;
}

async function compile(source: FoundSchema): Promise<CompiledSchema> {
  if ("ambiguity" in source) throw new Ambiguous(source.ambiguity);
  if (source.type === "AVRO") return compileAvro(source);
  if (source.type === "JSON") return compileJsonSchema(source);
  if (source.type === "PROTOBUF") return (await import("./protobuf.ts")).compileProtobuf(source);
  throw new Error(`its type ${source.type} is not supported`);
}

function rejectRecords(cause: unknown): CompiledSchema {
  const error = cause instanceof Ambiguous ? cause : new Undecodable(`the schema cannot be used: ${messageOf(cause)}`);
  return () => {
    throw error;
  };
}

/** Lists the paths of an object's fields with the types of their columns. A deeper object is one JSON column. */
export function fieldsOf(root: Shape): { readonly path: string; readonly type: ColumnType }[] {
  const fields: ReturnType<typeof fieldsOf> = [];
  let visitCount = 0;
  const visit = (shape: Shape, path: readonly string[]): void => {
    if (++visitCount > FIELDS_MAX || shape === null) return;
    if (typeof shape === "function" && path.length < FIELD_DEPTH_MAX) for (const [name, field] of shape()) visit(field, [...path, name]);
    else if (path.length > 0) fields.push({ path: path.join("."), type: typeof shape === "function" ? "json" : shape });
  };
  visit(root, []);
  return fields;
}

/** Lists the paths at which `@type` tells records apart, with the names that it can have: the top, and each field with several types. */
export function typesOf({ shape: root, typeNames = [] }: DecodedValue): { readonly path: string; readonly names: readonly string[] }[] {
  const types: ReturnType<typeof typesOf> = [];
  const add = (path: readonly string[], names: readonly string[]): void => {
    types.push({ path: [...path, TYPE_STEP].join("."), names: names.slice(0, LISTED_NAMES_MAX) });
  };
  let visitCount = 0;
  const visit = (shape: Shape, path: readonly string[]): void => {
    if (typeof shape !== "function" || path.length >= FIELD_DEPTH_MAX) return;
    for (const [name, field, names = []] of shape()) {
      if (++visitCount > FIELDS_MAX) return;
      if (names.length > 1) add([...path, name], names);
      visit(field, [...path, name]);
    }
  };
  if (typeNames.length > 0) add([], typeNames);
  visit(root, []);
  return types;
}
