/** Assembles the OpenAPI 3.1 documents from the generated paths of the admin API and the hand-written ones of the stream protocols. */
import type { AnyElysia } from "elysia";
import { version } from "../../../../package.json";
import { PICO_PATH } from "../http/pico-mount.ts";
import { adminPaths, type Json, mapValues, type Paths } from "./admin-paths.ts";
import { forGenerators } from "./for-generators.ts";
import { streamPaths } from "./stream-paths.ts";
import { DURABLE_STREAMS_PATHS, durableStreamsOperations } from "./streams/durable-streams.ts";
import { picoOperations } from "./streams/pico.ts";

const ADMIN_DESCRIPTION = `The admin API of a node, and its two stream protocols.

Every path of the admin listener supports \`OPTIONS\`, and \`HEAD\` if it supports \`GET\`. Errors of the admin API have the form \`{"error": message}\`.
This listener serves the Pico protocol under \`/pico\` for its own pages. **For a client of the Pico listener, use \`/openapi/pico.json\`,** whose paths have no such prefix.
Durable Streams has its own port, which this page cannot call.`;

const PICO_DESCRIPTION = `The streams, topics, groups and queues of a node, at the paths of its Pico listener.

In a cluster, a node may redirect a request for a stream with 307, so let the client follow redirects.`;

/** `/openapi.json`. `durableStreamsUrl` is the public URL of the Durable Streams listener. If it is null, that protocol is left out. */
export function openApiDocument(routes: AnyElysia, durableStreamsUrl: string | null): Json {
  const operations = withOperationIds({
    ...adminPaths(routes),
    ...streamPaths(picoOperations()),
    ...streamPaths(durableStreamsUrl === null ? [] : durableStreamsOperations()),
  });
  const durableStreams = [{ url: durableStreamsUrl, description: "The Durable Streams listener" }];
  return assemble(operations, {
    description: ADMIN_DESCRIPTION,
    servers: [{ url: "/", description: "This listener" }],
    serversOf: (path) => (DURABLE_STREAMS_PATHS.includes(path) ? durableStreams : undefined),
  });
}

/**
 * `/openapi/pico.json`. `picoUrl` is the public URL of the Pico listener, or null if it has none. The operations have the ids that they
 * have in `/openapi.json`, so a program can change from a client of one document to a client of the other.
 */
export function picoDocument(picoUrl: string | null): Json {
  const mounted = Object.entries(withOperationIds(streamPaths(picoOperations())));
  const operations = Object.fromEntries(mounted.map(([path, methods]) => [path.slice(PICO_PATH.length) || "/", methods]));
  // Without a listener, only the admin listener serves these paths.
  const server = picoUrl === null ? { url: PICO_PATH, description: "This listener" } : { url: picoUrl, description: "The Pico listener" };
  return assemble(operations, { description: PICO_DESCRIPTION, servers: [server] });
}

interface DocumentOptions {
  readonly description: string;
  readonly servers: readonly Json[];
  /** Returns the servers of a path that another listener serves. */
  readonly serversOf?: (path: string) => readonly Json[] | undefined;
}

function assemble(operations: Paths, { description, servers, serversOf }: DocumentOptions): Json {
  const paths = mapValues(operations, (methods, path) => ({ ...mapValues(methods, forGenerators), servers: serversOf?.(path) }));
  const tags = new Set(Object.values(operations).flatMap((methods) => Object.values(methods).flatMap((operation) => operation.tags)));
  const schemas: Json = {};
  return {
    openapi: "3.1.0",
    info: { title: "PicoMQ", version, description, license: { name: "Apache-2.0", identifier: "Apache-2.0" } },
    servers,
    tags: [...tags].map((name) => ({ name })),
    paths: extractNamedSchemas(paths, schemas),
    // The empty requirement stands for a node without auth.
    security: [{ token: [] }, {}],
    components: { schemas, securitySchemes: { token: { type: "http", scheme: "bearer", description: "Needed with `--auth required`" } } },
  };
}

function withOperationIds(paths: Paths): Paths {
  return mapValues(paths, (methods, path) =>
    mapValues(methods, (operation, method) => ({ ...operation, operationId: operationId(method, path) })),
  );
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
