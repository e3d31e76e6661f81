/**
 * Regenerates the Kafka message definitions and their types from the `kafka-clients` jar, for the versions in `apis.ts`.
 * Needs Maven and `unzip`.
 *
 *   bun scripts/kafka/generate-messages.ts
 */
import { join } from "node:path";
import { $ } from "bun";
import { API_NAMES, APIS } from "../../src/api/kafka/wire/apis.ts";
import type { Field, FieldOptions, Primitive } from "../../src/api/kafka/wire/schema.ts";
import { KAFKA_VERSION, kafkaJars } from "../../test/api/kafka/support/jars.ts";

interface SourceField {
  readonly name: string;
  readonly type: string;
  readonly versions: string;
  readonly nullableVersions?: string;
  readonly flexibleVersions?: string;
  readonly tag?: number;
  readonly default?: string | number | boolean;
  readonly fields?: readonly SourceField[];
}

interface SourceMessage {
  readonly validVersions: string;
  readonly flexibleVersions: string;
  readonly fields: readonly SourceField[];
  readonly commonStructs?: readonly Pick<SourceField, "name" | "fields">[];
}

type Range = readonly [first: number, last: number];

const OTHER_MESSAGES = ["RequestHeader", "ResponseHeader", "ConsumerProtocolSubscription", "ConsumerProtocolAssignment"];
const TYPES: Readonly<Record<Primitive, string>> = {
  bool: "boolean",
  int8: "number",
  int16: "number",
  int32: "number",
  int64: "Int64",
  uuid: "Uuid",
  string: "string",
  bytes: "Uint8Array",
  records: "Uint8Array",
};
/** Zero is their usual value, although the definitions state no default. */
const USUALLY_ZERO = ["errorCode", "throttleTimeMs"];

const root = join(import.meta.dir, "../..");
const target = join(root, "src/api/kafka/wire");
const jar = join(await kafkaJars(), `kafka-clients-${KAFKA_VERSION}.jar`);
const readFromJar = (path: string): Promise<string> => $`unzip -p ${jar} ${path}`.text();

function parseRange(text = "none"): Range {
  if (text === "none") return [Infinity, -1];
  const [first = 0, last = first] = text.replace("+", "-Infinity").split("-").map(Number);
  return [first, last];
}

function intersect(left: Range, right: Range): Range | null {
  const range = [Math.max(left[0], right[0]), Math.min(left[1], right[1])] as const;
  return range[0] <= range[1] ? range : null;
}

function parseDefault({ type, default: value }: SourceField): FieldOptions["default"] {
  if (value === undefined) return undefined;
  if (value === "null") return null;
  if (type === "bool") return String(value) === "true" || undefined;
  return (type === "string" ? value : Number(value)) || undefined;
}

function describeOptions({ from, to, default: value }: FieldOptions, [first]: Range): string {
  const versions = to !== undefined ? `v${from ?? first}-${to}` : from !== undefined ? `v${from}+` : "";
  const notes = [versions, value === undefined ? "" : `default ${JSON.stringify(value)}`].filter((note) => note !== "");
  return notes.length === 0 ? "" : ` // ${notes.join(", ")}`;
}

const interfaces = new Map<string, string>();

/** A field may name a struct that is defined at the end of its message. */
function inlineStructs(sources: readonly SourceField[], message: SourceMessage): SourceField[] {
  return sources.map((source) => {
    const fields = source.fields ?? message.commonStructs?.find(({ name }) => name === source.type.replace("[]", ""))?.fields;
    return fields === undefined ? source : { ...source, fields: inlineStructs(fields, message) };
  });
}

/** Returns the fields that exist in `range`, and adds the struct's interface. */
function convertStruct(message: string, typeName: string, sources: readonly SourceField[], range: Range): Field[] {
  const known = interfaces.get(typeName);
  interfaces.set(typeName, "");
  const isResponse = message.endsWith("Response");
  const api = message.replace(/(Request|Response)$/, "");
  const fields: Field[] = [];
  const members: string[] = [];
  for (const source of sources) {
    const versions = intersect(parseRange(source.versions), range);
    if (versions === null) continue;
    const name = source.name.charAt(0).toLowerCase() + source.name.slice(1);
    const element = source.type.replace("[]", "");
    const nullable = intersect(parseRange(source.nullableVersions), versions);
    const isUnsupported = source.fields === undefined && !(element in TYPES);
    if (isUnsupported) throw new Error(`${message}.${name}: the codec does not support this use of ${source.type}`);
    const fallback = parseDefault(source);
    const options: FieldOptions = {
      ...(element !== source.type && { array: true }),
      ...(versions[0] > range[0] && { from: versions[0] }),
      ...(versions[1] < range[1] && { to: versions[1] }),
      ...(nullable !== null && { nullableFrom: nullable[0] }),
      ...(source.tag !== undefined && { tag: source.tag }),
      ...(fallback !== undefined && { default: fallback }),
      ...(source.flexibleVersions === "none" && { neverCompact: true }),
    };
    const structName = element.includes(api) ? element : message + element;
    const type = source.fields === undefined ? (element as Primitive) : convertStruct(message, structName, source.fields, versions);
    fields.push(Object.keys(options).length === 0 ? [name, type] : [name, type, options]);

    const elementType = typeof type !== "string" ? structName : type === "records" && isResponse ? "RecordChunks" : TYPES[type];
    const valueType = (options.array ? `readonly ${elementType}[]` : elementType) + (nullable === null ? "" : " | null");
    const hasDefault = [source.default, source.tag, options.from, options.to].some((value) => value !== undefined);
    const isOptional = isResponse && (hasDefault || USUALLY_ZERO.includes(name));
    members.push(`readonly ${name}${isOptional ? "?" : ""}: ${valueType};${describeOptions(options, range)}`);
  }
  interfaces.set(typeName, `export interface ${typeName} {\n${members.join("\n")}\n}`);
  if (known !== undefined && known !== interfaces.get(typeName)) throw new Error(`two different structs are named ${typeName}`);
  return fields;
}

const messages: (readonly [string, Range | null])[] = [
  ...API_NAMES.flatMap((api) => ["Request", "Response"].map((kind) => [api + kind, [APIS[api].minVersion, APIS[api].maxVersion]] as const)),
  ...OTHER_MESSAGES.map((name) => [name, null] as const),
];
const definitions: string[] = [];
let licenceHeader = "";
for (const [name, offered] of messages) {
  const text = await readFromJar(`common/message/${name}.json`);
  licenceHeader ||= text.slice(0, text.indexOf("\n\n"));
  const source = JSON.parse(text.replace(/^\s*\/\/.*$/gm, "")) as SourceMessage;
  const fields = convertStruct(name, name, inlineStructs(source.fields, source), offered ?? parseRange(source.validVersions));
  const flexibleFrom = source.flexibleVersions === "none" ? null : parseRange(source.flexibleVersions)[0];
  definitions.push(`${name}: (): MessageDefinition => (${JSON.stringify({ flexibleFrom, fields })}),`);
}

const header = `${licenceHeader}
//
// Generated by scripts/kafka/generate-messages.ts from the message definitions of Apache Kafka ${KAFKA_VERSION}, reduced to the
// offered versions. Do not edit. See KAFKA-LICENSE and KAFKA-NOTICE in this directory.
`;
const files = {
  "KAFKA-LICENSE": await readFromJar("LICENSE"),
  "KAFKA-NOTICE": await readFromJar("NOTICE"),
  "message-definitions.ts": `${header}
import type { MessageDefinition } from "./schema.ts";

/** Functions, so that a definition is built only when its message is first used. */
// biome-ignore format: one line per message
export const MESSAGE_DEFINITIONS = {
  ${definitions.join("\n  ").replace(/"(\w+)":/g, "$1:")}
};
`,
  "messages.ts": `${header}
import type { Int64, RecordChunks, Uuid } from "./schema.ts";

export interface Messages {
${messages.map(([name]) => `${name}: ${name};`).join("\n")}
}

${[...interfaces.values()].join("\n\n")}
`,
};
for (const [name, text] of Object.entries(files)) await Bun.write(join(target, name), text);
await $`node_modules/.bin/biome format --write ${target}/messages.ts ${target}/message-definitions.ts`.cwd(root);
