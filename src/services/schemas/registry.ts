/**
 * The requests to a registry with Confluent's REST API, such as Karapace or Redpanda's. Each throws `unavailable`.
 *
 * A registry can have contexts, each with its own ids and subjects. Given a subject, it looks for the context in which that subject has
 * the id, and otherwise uses the default context without saying so. A registry without contexts ignores the parameter.
 */

import type { RegistryConnection } from "../../io/registry-connection.ts";
import { isObject } from "../../lib/encoding/json-value.ts";
import { messageOf, type PicoError, unavailable } from "../../lib/errors.ts";
import { tryParseBoundedJson } from "../../wire/bounded-json.ts";
import { subcode } from "../../wire/error-subcodes.ts";
import { contextOf, DEFAULT_CONTEXT, isQualified, normalizeContext, qualify } from "./context-names.ts";
import type { SchemaSource } from "./schema.ts";

/** No such subject, version or schema. A 404 without one of these codes comes from a wrong URL or a proxy. */
const NOT_FOUND_CODES: readonly unknown[] = [40401, 40402, 40403];
const REJECTED_SUBJECT_STATUSES: readonly number[] = [400, 403, 404, 422];
const DENIED_STATUSES: readonly number[] = [401, 403];
const UNKNOWN_ROUTE_STATUSES: readonly number[] = [400, 404, 405, 501];
const GUIDS_PATH = "/schemas/guids/";
const REFERENCES_MAX = 500;
/** The registry then takes every request as one for that context. */
const URL_WITH_CONTEXT = /\/contexts\/[^/]+$/;

export interface RegisteredSchema {
  readonly type: string;
  readonly text: string;
  readonly references: readonly Readonly<Record<string, unknown>>[];
  /** With its context. Null if the registry does not say. */
  readonly subject: string | null;
}

/** Empty if the registry lacks the route, and `denied` if the credentials do not allow it. */
export type Listing = readonly string[] | "denied";

export function hasContextInUrl({ url }: RegistryConnection): boolean {
  return URL_WITH_CONTEXT.test(url);
}

/** A serializer can name its subjects after the record instead of the topic. Some registries then find the id only without a subject. */
export async function getById(registry: RegistryConnection, id: number, subject: string): Promise<RegisteredSchema | null> {
  const path = `/schemas/ids/${id}`;
  return (await get(registry, `${path}?subject=${encodeURIComponent(subject)}`, { isGuess: true })) ?? get(registry, path);
}

export function getByGuid(registry: RegistryConnection, guid: string): Promise<RegisteredSchema | null> {
  return get(registry, `${GUIDS_PATH}${guid}`);
}

export async function getInContext(registry: RegistryConnection, id: number, context: string): Promise<RegisteredSchema | null | "denied"> {
  const query = contextQuery(registry, context);
  const path = `/schemas/ids/${id}${query === null ? "" : `?${query}`}`;
  const response = await request(registry, path);
  return response.status === 403 ? "denied" : readSchema(registry, path, response);
}

/** `subject` need not exist. */
export function getLatest(registry: RegistryConnection, subject: string): Promise<RegisteredSchema | null> {
  return get(registry, versionPath(subject, "latest"), { isGuess: true });
}

export function listContexts(registry: RegistryConnection): Promise<Listing> {
  return list(registry, "/contexts", (context) => normalizeContext(String(context)));
}

export function listContextsOfGuid(registry: RegistryConnection, guid: string): Promise<Listing> {
  return list(registry, `${GUIDS_PATH}${guid}/ids`, (entry) => normalizeContext(String(isObject(entry) ? entry.context : entry)));
}

/** Returns the subjects that have the id in this context. */
export function listSubjects(registry: RegistryConnection, id: number, context: string): Promise<Listing> {
  const query = contextQuery(registry, context);
  return list(registry, `/schemas/ids/${id}/subjects?deleted=true${query === null ? "" : `&${query}`}`, String);
}

/** Fetches all that a schema of this context refers to. Returns null if the registry lacks any of it. */
export async function withReferences(registry: RegistryConnection, root: RegisteredSchema, context: string): Promise<SchemaSource | null> {
  const references: SchemaSource["references"][number][] = [];
  const visited = new Set<unknown>();
  const addReferences = async (schema: RegisteredSchema, parentContext: string): Promise<boolean> => {
    for (const { name, subject: given, version } of schema.references) {
      if (visited.has(name)) continue;
      if (visited.add(name).size > REFERENCES_MAX) return false;
      // A reference without a context of its own is in that of the schema that has it.
      const subject = isQualified(String(given)) ? String(given) : qualify(String(given), parentContext);
      const found = await get(registry, versionPath(subject, Number(version)));
      if (found === null || !(await addReferences(found, contextOf(found.subject ?? subject)))) return false;
      references.push({ name: String(name), text: found.text });
    }
    return true;
  };
  return (await addReferences(root, context)) ? { type: root.type, text: root.text, references } : null;
}

/** The default context is named only if it has to be, because a registry without contexts would take its name for a subject. */
function contextQuery(registry: RegistryConnection, context: string): string | null {
  return context === DEFAULT_CONTEXT && !hasContextInUrl(registry) ? null : `subject=${encodeURIComponent(`:${context}:`)}`;
}

/** Old records still need a version that has been soft-deleted. */
function versionPath(subject: string, version: number | "latest"): string {
  return `/subjects/${encodeURIComponent(subject)}/versions/${version}?deleted=true`;
}

interface RegistryResponse {
  readonly status: number;
  /** Null unless it is JSON within the limits. */
  readonly body: unknown;
}

async function request(registry: RegistryConnection, path: string): Promise<RegistryResponse> {
  const { status, text } = await registry.get(path).catch((cause: unknown) => {
    throw unavailable(`cannot reach the schema registry at ${registry.url}: ${messageOf(cause)}`, {
      cause,
      details: subcode("schema_registry"),
    });
  });
  return { status, body: tryParseBoundedJson(text) ?? null };
}

/** `isGuess` says that the subject in the path may not exist, and that the credentials may then give no access to it. */
async function get(registry: RegistryConnection, path: string, { isGuess = false } = {}): Promise<RegisteredSchema | null> {
  const response = await request(registry, path);
  if (isGuess && REJECTED_SUBJECT_STATUSES.includes(response.status)) return null;
  return readSchema(registry, path, response);
}

async function readSchema(
  registry: RegistryConnection,
  path: string,
  { status, body }: RegistryResponse,
): Promise<RegisteredSchema | null> {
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
  // Not every registry has the route for GUIDs. Any request for an id shows whether the URL is right.
  if (status === 404 && path.startsWith(GUIDS_PATH)) return get(registry, "/schemas/ids/1").then(() => null);
  throw unexpectedResponse(registry, path, status, "schema");
}

async function list(registry: RegistryConnection, path: string, readItem: (item: unknown) => string): Promise<Listing> {
  const { status, body } = await request(registry, path);
  if (status === 200 && Array.isArray(body)) return [...new Set(body.map(readItem))];
  if (DENIED_STATUSES.includes(status)) return "denied";
  if (UNKNOWN_ROUTE_STATUSES.includes(status)) return [];
  throw unexpectedResponse(registry, path, status, "list");
}

function unexpectedResponse({ url }: RegistryConnection, path: string, status: number, expected: string): PicoError {
  const remedy = DENIED_STATUSES.includes(status) ? "; check PICO_SCHEMA_REGISTRY_AUTH" : status < 500 ? "; check --schema-registry" : "";
  return unavailable(`the schema registry at ${url} responded to ${path} with status ${status} and no ${expected}${remedy}`, {
    details: subcode("schema_registry"),
  });
}
