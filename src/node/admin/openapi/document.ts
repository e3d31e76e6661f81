/** Assembles the OpenAPI 3.1 document from the generated paths of the admin API and the hand-written ones of the stream protocols. */
import type { AnyElysia } from "elysia";
import { version } from "../../../../package.json";
import { adminPaths, type Json, mapValues, type Paths } from "./admin-paths.ts";
import { streamPaths } from "./stream-paths.ts";
import { DURABLE_STREAMS_PATHS, durableStreamsOperations } from "./streams/durable-streams.ts";
import { picoOperations } from "./streams/pico.ts";

const DESCRIPTION = `The admin API of a node, and its two stream protocols.

Every path of the admin listener supports \`OPTIONS\`, and \`HEAD\` if it supports \`GET\`. Errors of the admin API have the form \`{"error": message}\`.
This listener serves the Pico protocol under \`/pico\` for its own pages. On the Pico listener's own port, paths have no \`/pico\` prefix.
Durable Streams has its own port, which this page cannot call.`;

/** `durableStreamsUrl` is the public URL of the Durable Streams listener. If it is null, that protocol is left out. */
export function openApiDocument(routes: AnyElysia, durableStreamsUrl: string | null): Json {
  const operations: Paths = {
    ...adminPaths(routes),
    ...streamPaths(picoOperations()),
    ...streamPaths(durableStreamsUrl === null ? [] : durableStreamsOperations()),
  };
  const paths = mapValues(operations, (methods, path) => ({
    ...mapValues(methods, (operation, method) => ({ ...operation, operationId: operationId(method, path) })),
    servers: DURABLE_STREAMS_PATHS.includes(path) ? [{ url: durableStreamsUrl, description: "The Durable Streams listener" }] : undefined,
  }));
  const tags = new Set(Object.values(operations).flatMap((methods) => Object.values(methods).flatMap((operation) => operation.tags)));
  const schemas: Json = {};
  return {
    openapi: "3.1.0",
    info: { title: "PicoMQ", version, description: DESCRIPTION, license: { name: "Apache-2.0", identifier: "Apache-2.0" } },
    servers: [{ url: "/", description: "This listener" }],
    tags: [...tags].map((name) => ({ name })),
    paths: extractNamedSchemas(paths, schemas),
    // The empty requirement stands for a node without auth.
    security: [{ token: [] }, {}],
    components: { schemas, securitySchemes: { token: { type: "http", scheme: "bearer", description: "Needed with `--auth required`" } } },
  };
}

/** Returns a copy of `value` in which every schema with an `$id` is replaced by a reference, and adds those schemas to `schemas`. */
function extractNamedSchemas(value: unknown, schemas: Json): unknown {
  if (Array.isArray(value)) return value.map((item) => extractNamedSchemas(item, schemas));
  if (typeof value !== "object" || value === null) return value;
  const { $id, ...members } = value as Json;
  const copy = mapValues(members, (member) => extractNamedSchemas(member, schemas));
  if (typeof $id !== "string") return copy;
  schemas[$id] = copy;
  return { $ref: `#/components/schemas/${$id}` };
}

/**
 * `get /admin/streams/{name}` becomes `getAdminStreamsName`. Generated clients name their methods after these ids, so
 * they must not follow the plugin's naming scheme, which differs.
 */
function operationId(method: string, path: string): string {
  const words = path.split(/[^A-Za-z0-9]+/).filter((word) => word !== "");
  if (DURABLE_STREAMS_PATHS.includes(path)) words.unshift("DurableStreams");
  return method + words.map((word) => word.charAt(0).toUpperCase() + word.slice(1)).join("");
}
