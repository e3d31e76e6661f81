/**
 * Decides which of a registry's schemas an id stands for. A record does not say from which context its id is, so the first of these decides:
 *
 * 1. the context that the stream's setting or the registry's URL names
 * 2. the context in which a subject that is named after the topic has the id
 * 3. the only schema that the id has in any context
 *
 * Otherwise the id is ambiguous. A GUID is unique, but its references are looked up in a context, so the same applies to them.
 */
import type { RegistryConnection } from "../../io/registry-connection.ts";
import { type PicoError, unavailable } from "../../lib/errors.ts";
import { subcode } from "../../wire/error-subcodes.ts";
import { contextOf, DEFAULT_CONTEXT, withoutContext } from "./context-names.ts";
import {
  getByGuid,
  getById,
  getInContext,
  getLatest,
  hasContextInUrl,
  listContexts,
  listContextsOfGuid,
  listSubjects,
  type RegisteredSchema,
  withReferences,
} from "./registry.ts";
import type { AmbiguousSchema, FoundSchema, SchemaId } from "./schema.ts";

/** Each costs a request for every id that the topic's subject lacks. */
const SEARCHED_CONTEXTS_MAX = 100;
const LISTED_CONTEXTS_MAX = 5;
const PART_SUFFIX = /-(?:key|value)$/;
const DENIED = ambiguous("the registry's credentials do not allow a search of its contexts");

export interface SchemaQuery {
  readonly id: SchemaId;
  /** The topic's, such as `orders-value`. It need not exist. */
  readonly subject: string;
  /** From the stream's setting. */
  readonly context: string | null;
}

/** The schema of an id in one context. */
interface Candidate {
  readonly context: string;
  readonly schema: RegisteredSchema;
}

/** Returns null if the registry lacks the schema or one of its references. Throws `unavailable`. */
export function findSchema(registry: RegistryConnection, query: SchemaQuery): Promise<FoundSchema | null> {
  return typeof query.id === "string" ? findByGuid(registry, query.id, query) : findById(registry, query.id, query);
}

async function findById(registry: RegistryConnection, id: number, { subject, context }: SchemaQuery): Promise<FoundSchema | null> {
  if (context !== null) {
    const schema = await getInContext(registry, id, context);
    if (schema === "denied") throw deniedContext(registry, context);
    return schema && withReferences(registry, schema, context);
  }
  const schema = await getById(registry, id, subject);
  const isDecided = hasContextInUrl(registry) || isOfTopic(schema?.subject ?? "", subject);
  const contexts = isDecided ? [] : await listContexts(registry);
  if (contexts === "denied") return schema && DENIED;
  if (contexts.length <= 1) return schema && withReferences(registry, schema, contextOf(schema.subject ?? ""));
  if (contexts.length > SEARCHED_CONTEXTS_MAX) return ambiguous(`the registry has more than ${SEARCHED_CONTEXTS_MAX} contexts`);
  return searchContexts(registry, id, subject, contexts);
}

async function searchContexts(
  registry: RegistryConnection,
  id: number,
  subject: string,
  contexts: readonly string[],
): Promise<FoundSchema | null> {
  const candidates: Candidate[] = [];
  let isComplete = true;
  for (const context of contexts) {
    const schema = await getInContext(registry, id, context);
    if (schema === "denied") isComplete = false;
    else if (schema !== null) candidates.push({ context, schema });
  }
  const ofTopic: Candidate[] = [];
  for (const candidate of candidates) {
    const subjects = await listSubjects(registry, id, candidate.context);
    if (subjects !== "denied" && subjects.some((each) => isOfTopic(each, subject))) ofTopic.push(candidate);
  }
  if (ofTopic.length > 0) return onlySchemaOf(registry, ofTopic);
  return isComplete || candidates.length === 0 ? onlySchemaOf(registry, candidates) : DENIED;
}

async function findByGuid(registry: RegistryConnection, guid: string, { subject, context }: SchemaQuery): Promise<FoundSchema | null> {
  const schema = await getByGuid(registry, guid);
  if (schema === null) return null;
  const isDecided = context !== null || schema.references.length === 0 || hasContextInUrl(registry);
  if (isDecided) return withReferences(registry, schema, context ?? DEFAULT_CONTEXT);
  const latest = await getLatest(registry, subject);
  const topicContext = latest === null ? null : contextOf(latest.subject ?? "");
  const contexts = await listContextsOfGuid(registry, guid);
  if (contexts === "denied") return topicContext === null ? DENIED : withReferences(registry, schema, topicContext);
  if (contexts.length === 0 || (topicContext !== null && contexts.includes(topicContext))) {
    return withReferences(registry, schema, topicContext ?? DEFAULT_CONTEXT);
  }
  const candidates = contexts.map((each) => ({ context: each, schema }));
  return onlySchemaOf(registry, candidates);
}

/** Candidates count as one if they and all their references are equal. */
async function onlySchemaOf(registry: RegistryConnection, candidates: readonly Candidate[]): Promise<FoundSchema | null> {
  const [first, ...others] = candidates;
  if (first === undefined) return null;
  const source = await withReferences(registry, first.schema, first.context);
  for (const { schema, context } of others) {
    if (Bun.deepEquals(await withReferences(registry, schema, context), source)) continue;
    const names = candidates.slice(0, LISTED_CONTEXTS_MAX).map((candidate) => JSON.stringify(candidate.context));
    return ambiguous(`it differs between the registry's contexts ${names.join(", ")}`);
  }
  return source;
}

/** Whether a subject is the topic's own, or joins the topic's name and a record's, as in `orders-shop.Order`. */
function isOfTopic(subject: string, topicSubject: string): boolean {
  const name = withoutContext(subject);
  if (PART_SUFFIX.test(name)) return name === topicSubject;
  // A record's name has no hyphen, but a topic's may.
  return name.slice(0, name.lastIndexOf("-") + 1) === topicSubject.replace(PART_SUFFIX, "-");
}

function ambiguous(reason: string): AmbiguousSchema {
  return { ambiguity: `${reason}; name the producer's context with pico topic set NAME --schema-context, which is "." for the default` };
}

function deniedContext({ url }: RegistryConnection, context: string): PicoError {
  const problem = `the schema registry at ${url} denies access to the context ${JSON.stringify(context)}`;
  return unavailable(`${problem}; check PICO_SCHEMA_REGISTRY_AUTH and the topic's --schema-context`, {
    details: subcode("schema_registry"),
  });
}
