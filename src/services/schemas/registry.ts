/**
 * Gets a schema and all that it refers to from a registry with Confluent's REST API, such as Karapace or Redpanda's.
 *
 * A registry can have contexts, each with its own ids and subjects. Given a subject, it looks for the context in which that subject has
 * the id. A registry without contexts ignores the parameter.
 */
import type { RegistryConnection } from "../../io/registry-connection.ts";
import { messageOf, unavailable } from "../../lib/errors.ts";
import { isJson } from "../../lib/json-text.ts";
import { isObject } from "../../lib/json-value.ts";
import type { SchemaId, SchemaSource } from "./schema.ts";

/** No such subject, version or schema. A 404 without one of these codes comes from a wrong URL or a proxy. */
const NOT_FOUND_CODES: readonly unknown[] = [40401, 40402, 40403];
const REJECTED_SUBJECT_STATUSES: readonly number[] = [400, 403, 404, 422];
const GUIDS_PATH = "/schemas/guids/";
const REFERENCES_MAX = 500;
/** Starts a subject outside the default context, as in `:.staging:orders-value`. */
const CONTEXT_PREFIX = /^:\.[^:]*:/;

interface RegisteredSchema {
  readonly type: string;
  readonly text: string;
  readonly references: readonly Readonly<Record<string, unknown>>[];
  /** With its context. Null if the registry does not say. */
  readonly subject: string | null;
}

/** Returns null if the registry lacks the schema or one of its references. `subject` need not exist. Throws `unavailable`. */
export async function fetchSchema(registry: RegistryConnection, id: SchemaId, subject: string): Promise<SchemaSource | null> {
  const references: SchemaSource["references"][number][] = [];
  const visited = new Set<unknown>();
  const addReferences = async (schema: RegisteredSchema, parent: string): Promise<boolean> => {
    for (const { name, subject: given, version } of schema.references) {
      if (visited.has(name)) continue;
      if (visited.add(name).size > REFERENCES_MAX) return false;
      const qualified = qualify(String(given), parent);
      const found = await get(registry, versionPath(qualified, Number(version)));
      if (found === null || !(await addReferences(found, found.subject ?? qualified))) return false;
      references.push({ name: String(name), text: found.text });
    }
    return true;
  };
  const schema = await getById(registry, id, subject);
  if (schema === null) return null;
  // The response for a GUID has no subject, nor has that of an older registry. The topic's subject then shows the context.
  const needsContext = schema.subject === null && schema.references.length > 0;
  const located = needsContext ? await get(registry, versionPath(subject, "latest"), { isGuess: true }) : schema;
  return (await addReferences(schema, located?.subject ?? subject)) ? { type: schema.type, text: schema.text, references } : null;
}

/** A serializer can name its subjects after the record instead of the topic. Some registries then find the id only without a subject. */
async function getById(registry: RegistryConnection, id: SchemaId, subject: string): Promise<RegisteredSchema | null> {
  if (typeof id === "string") return get(registry, `${GUIDS_PATH}${id}`);
  const path = `/schemas/ids/${id}`;
  return (await get(registry, `${path}?subject=${encodeURIComponent(subject)}`, { isGuess: true })) ?? get(registry, path);
}

/** A reference without a context of its own is in that of the schema that has it. */
function qualify(subject: string, parent: string): string {
  return CONTEXT_PREFIX.test(subject) ? subject : (CONTEXT_PREFIX.exec(parent)?.[0] ?? "") + subject;
}

/** Old records still need a version that has been soft-deleted. */
function versionPath(subject: string, version: number | "latest"): string {
  return `/subjects/${encodeURIComponent(subject)}/versions/${version}?deleted=true`;
}

/** `isGuess` says that the subject in the path may not exist, and that the credentials may then give no access to it. */
async function get(registry: RegistryConnection, path: string, { isGuess = false } = {}): Promise<RegisteredSchema | null> {
  const { status, text } = await registry.get(path).catch((cause: unknown) => {
    throw unavailable(`cannot reach the schema registry at ${registry.url}: ${messageOf(cause)}`, { cause });
  });
  const body: unknown = isJson(text) ? JSON.parse(text) : null;
  const { schema, schemaType, references, subject, error_code: code } = isObject(body) ? body : ({} as Record<string, unknown>);
  if (status === 200 && typeof schema === "string") {
    return {
      type: String(schemaType ?? "AVRO"),
      text: schema,
      references: Array.isArray(references) ? references.filter(isObject) : [],
      subject: typeof subject === "string" ? subject : null,
    };
  }
  if (status === 404 && NOT_FOUND_CODES.includes(code)) return null;
  if (isGuess && REJECTED_SUBJECT_STATUSES.includes(status)) return null;
  // Not every registry has the route for GUIDs. Any request for an id shows whether the URL is right.
  if (status === 404 && path.startsWith(GUIDS_PATH)) return get(registry, "/schemas/ids/1").then(() => null);
  const remedy = status === 401 || status === 403 ? "; check PICO_SCHEMA_REGISTRY_AUTH" : status < 500 ? "; check --schema-registry" : "";
  throw unavailable(`the schema registry at ${registry.url} responded to ${path} with status ${status} and no schema${remedy}`);
}
