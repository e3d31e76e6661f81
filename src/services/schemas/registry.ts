/** Gets a schema and all that it refers to from a registry with Confluent's REST API, such as Karapace or Redpanda's. */
import type { RegistryConnection } from "../../io/registry-connection.ts";
import { messageOf, unavailable } from "../../lib/errors.ts";
import { isJson } from "../../lib/json-text.ts";
import { isObject } from "../../lib/json-value.ts";
import type { SchemaId, SchemaSource } from "./schema.ts";

/** No such subject, version or schema. A 404 without one of these codes comes from a wrong URL or a proxy. */
const NOT_FOUND_CODES: readonly unknown[] = [40401, 40402, 40403];
const GUIDS_PATH = "/schemas/guids/";
const REFERENCES_MAX = 500;

interface RegisteredSchema {
  readonly type: string;
  readonly text: string;
  readonly references: readonly Readonly<Record<string, unknown>>[];
}

/** Returns null if the registry lacks the schema or one of its references. Throws `unavailable`. */
export async function fetchSchema(registry: RegistryConnection, id: SchemaId): Promise<SchemaSource | null> {
  const references: SchemaSource["references"][number][] = [];
  const visited = new Set<unknown>();
  const addReferences = async (schema: RegisteredSchema): Promise<boolean> => {
    for (const { name, subject, version } of schema.references) {
      if (visited.has(name)) continue;
      if (visited.add(name).size > REFERENCES_MAX) return false;
      // Old records still need a version that has been soft-deleted.
      const found = await get(registry, `/subjects/${encodeURIComponent(String(subject))}/versions/${Number(version)}?deleted=true`);
      if (found === null || !(await addReferences(found))) return false;
      references.push({ name: String(name), text: found.text });
    }
    return true;
  };
  const schema = await get(registry, typeof id === "number" ? `/schemas/ids/${id}` : `${GUIDS_PATH}${id}`);
  return schema !== null && (await addReferences(schema)) ? { ...schema, references } : null;
}

async function get(registry: RegistryConnection, path: string): Promise<RegisteredSchema | null> {
  const { status, text } = await registry.get(path).catch((cause: unknown) => {
    throw unavailable(`cannot reach the schema registry at ${registry.url}: ${messageOf(cause)}`, { cause });
  });
  const body: unknown = isJson(text) ? JSON.parse(text) : null;
  const { schema, schemaType, references, error_code: code } = isObject(body) ? body : ({} as Record<string, unknown>);
  if (status === 200 && typeof schema === "string") {
    return { type: String(schemaType ?? "AVRO"), text: schema, references: Array.isArray(references) ? references.filter(isObject) : [] };
  }
  if (status === 404 && NOT_FOUND_CODES.includes(code)) return null;
  // Not every registry has the route for GUIDs. Any request for an id shows whether the URL is right.
  if (status === 404 && path.startsWith(GUIDS_PATH)) return get(registry, "/schemas/ids/1").then(() => null);
  const remedy = status === 401 || status === 403 ? "; check PICO_SCHEMA_REGISTRY_AUTH" : status < 500 ? "; check --schema-registry" : "";
  throw unavailable(`the schema registry at ${registry.url} responded to ${path} with status ${status} and no schema${remedy}`);
}
