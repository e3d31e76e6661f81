/** The reading half of Iceberg's REST catalog (https://iceberg.apache.org/rest-catalog-spec/) under `/_sys/iceberg`. */

import { Type as t } from "@sinclair/typebox";
import { type ErrorCode, PicoError } from "../../../lib/errors.ts";
import { describeMatchers } from "../../../services/auth/missing-rights.ts";
import { DEFAULT_NAMESPACE, streamNamesOf, type TableName, tableNameOf } from "../../../services/export/iceberg/table-names.ts";
import { WIRE_ERRORS } from "../../../wire/error-table.ts";
import { quoteInput } from "../../../wire/quote-input.ts";
import { type Check, onNamedStreams } from "../access/permissions.ts";
import type { Exchange } from "../server/exchange.ts";
import { NO_STORE } from "../server/response.ts";
import type { Call } from "./framework/call.ts";
import { failure } from "./framework/operation-spec.ts";
import { decodeSegment } from "./framework/parameters.ts";
import { type ErrorFormat, type RouteFamily, routeOf } from "./framework/route.ts";

const ROOT = "/_sys/iceberg";
/** Separates the levels of a namespace in a URL. */
const LEVEL_SEPARATOR = "\x1f";
const READ_ONLY = "this catalog is read-only; append to the stream instead, and change its table with pico topic set";

/** Clients choose the class of their exception by these. */
const ERROR_TYPES: Readonly<Record<number, string>> = {
  400: "BadRequestException",
  401: "NotAuthorizedException",
  403: "ForbiddenException",
  404: "NoSuchTableException",
  405: "UnsupportedOperationException",
  503: "ServiceUnavailableException",
};

const typeOf = (status: number): string => ERROR_TYPES[status] ?? "RESTException";

const ERRORS: ErrorFormat = {
  schema: t.Object({ error: t.Object({ message: t.String(), type: t.String(), code: t.Integer() }) }, { $id: "IcebergError" }),
  example: ({ code, message }) => {
    const { status } = WIRE_ERRORS[code as ErrorCode];
    return { error: { message, type: typeOf(status), code: status } };
  },
  render({ status, message, details }) {
    const type = details.what === "namespace" ? "NoSuchNamespaceException" : typeOf(status);
    return { status, document: { error: { message: status === 405 ? READ_ONLY : message, type, code: status } } };
  },
};

const FAMILY = {
  listeners: ["pico"],
  tag: "Iceberg catalog",
  errors: ERRORS,
  locate: ({ rawPath }: Exchange) => (rawPath === ROOT || rawPath.startsWith(`${ROOT}/`) ? { path: rawPath } : null),
  unknownPath: {
    message: `this catalog only lists and loads namespaces and tables under ${ROOT}/v1, and is read-only`,
    allow: "GET, HEAD",
  },
  parameters: {
    namespace: {
      description: "The stream's path without its last part, with `%1F` between the levels. `default` if the path has only one part.",
      schema: t.String({ minLength: 1 }),
      example: "shop",
      parse: (raw: string): readonly string[] => decodeName("namespace", raw).split(LEVEL_SEPARATOR),
    },
    table: {
      description: "The last part of the stream's path.",
      schema: t.String({ minLength: 1 }),
      example: "clicks",
      parse: (raw: string): string => decodeName("table", raw),
    },
  },
} as const;

const route = routeOf(FAMILY);
const Namespace = t.Array(t.String());
const Properties = t.Object({}, { additionalProperties: t.String() });
const NO_NAMESPACE = failure("No table is in this namespace or below it", "not_found", 'namespace "shop" does not exist');
/** Every route has these, in the catalog's own format. */
const FAILURES = {
  400: failure(null, "bad_request", 'table "%zz" has a malformed percent escape, or one that is not UTF-8'),
  401: failure("The token is missing or invalid", "unauthenticated", "this server requires a token"),
  403: failure("The token does not allow the request", "permission_denied", 'token "analyst" does not allow the operation read'),
  500: failure("The server failed, or the table's metadata is damaged", "internal", "the server failed; its log has the cause"),
  503: failure("The request can be repeated later", "unavailable", "the server is temporarily unavailable; try again"),
};
const ANY_TOKEN: Check = () => {};
/** Clients that get this list reject a write themselves, and send no reports of their scans. */
const ENDPOINTS = [
  "namespaces",
  "namespaces/{namespace}",
  "namespaces/{namespace}/tables",
  "namespaces/{namespace}/tables/{table}",
].flatMap((path) => (path.endsWith("}") ? ["GET", "HEAD"] : ["GET"]).map((method) => `${method} /v1/{prefix}/${path}`));
const CONFIG = { defaults: {}, overrides: {}, endpoints: ENDPOINTS };

const config = route({
  method: "GET",
  path: `${ROOT}/v1/config`,
  permission: ANY_TOKEN,
  summary: "Get the catalog's configuration",
  description: "An Iceberg client calls this first. Its catalog URI is the part of this URL before `/v1`.",
  responses: {
    ...FAILURES,
    200: {
      description: "The routes that the catalog has",
      schema: t.Object({ defaults: Properties, overrides: Properties, endpoints: t.Array(t.String()) }),
      example: CONFIG,
    },
  },
  handle: () => CONFIG,
});

const listNamespaces = route({
  method: "GET",
  path: `${ROOT}/v1/namespaces`,
  permission: onNamedStreams("list"),
  summary: "List namespaces",
  description: "Returns one level of the namespaces that have tables, in a single page.",
  query: { parent: { description: "Lists the namespaces inside this one.", schema: t.String() } },
  responses: {
    ...FAILURES,
    200: { description: "The namespaces", schema: t.Object({ namespaces: t.Array(Namespace) }), example: { namespaces: [["shop"]] } },
    404: NO_NAMESPACE,
  },
  async handle(call) {
    const { parent } = call.query();
    const tables = await visibleTables(call);
    const levels = parent ? readParent(parent, tables) : [];
    const below = tablesUnder(tables, levels).filter(({ namespace }) => namespace.length > levels.length);
    const names = new Set([...(parent ? [] : [DEFAULT_NAMESPACE]), ...below.map(({ namespace }) => namespace[levels.length] ?? "")]);
    return { namespaces: [...names].map((name) => [...levels, name]) };
  },
});

const loadNamespace = route({
  method: "GET",
  path: `${ROOT}/v1/namespaces/{namespace}`,
  permission: onNamedStreams("list"),
  summary: "Get a namespace",
  description: "A namespace has no properties. `HEAD` responds with 204 if it exists.",
  responses: {
    ...FAILURES,
    200: {
      description: "The namespace",
      schema: t.Object({ namespace: Namespace, properties: Properties }),
      example: { namespace: ["shop"], properties: {} },
    },
    404: NO_NAMESPACE,
  },
  async handle(call) {
    const { namespace } = call.params;
    tablesUnder(await visibleTables(call), namespace);
    return call.exchange.method === "HEAD" ? call.respond(204) : { namespace, properties: {} };
  },
});

const listTables = route({
  method: "GET",
  path: `${ROOT}/v1/namespaces/{namespace}/tables`,
  permission: onNamedStreams("list"),
  summary: "List tables",
  description: "Returns the namespace's tables that the token covers, in a single page.",
  responses: {
    ...FAILURES,
    200: {
      description: "The tables",
      schema: t.Object({ identifiers: t.Array(t.Object({ namespace: Namespace, name: t.String() })) }),
      example: { identifiers: [{ namespace: ["shop"], name: "clicks" }] },
    },
    404: NO_NAMESPACE,
  },
  async handle(call) {
    const tables = tablesUnder(await visibleTables(call), call.params.namespace);
    return { identifiers: tables.filter(({ namespace }) => namespace.length === call.params.namespace.length) };
  },
});

const loadTable = route({
  method: "GET",
  path: `${ROOT}/v1/namespaces/{namespace}/tables/{table}`,
  // The metadata leads to the records.
  permission: onNamedStreams("view"),
  summary: "Load a table",
  description: "Returns the current metadata. The client reads the files with its own credentials. `HEAD` responds with 204 if it exists.",
  responses: {
    ...FAILURES,
    200: {
      description: "The table's metadata in Iceberg's format",
      schema: t.Object({ "metadata-location": t.String(), metadata: t.Object({}, { additionalProperties: true }), config: Properties }),
      example: {
        "metadata-location": "s3://lake/files/_iceberg/shop.clicks/5f0c2a9e-17/metadata/v3.metadata.json",
        metadata: { "format-version": 2 },
        config: {},
      },
    },
    409: failure(
      "The table's metadata file is missing",
      "conflict",
      "s3://lake/files/_iceberg/a/5f0c2a9e-17/metadata/v3.metadata.json is missing",
    ),
    404: failure("The stream does not exist, or has no table", "not_found", 'table "shop.clicks" does not exist'),
  },
  async handle({ protocol, context, exchange, params: { namespace, table }, respond }) {
    const candidates = streamNamesOf({ namespace, name: table }, exchange.grant?.namePrefix);
    const name = (candidates.length > 1 ? await context.files.firstExisting(candidates) : null) ?? candidates[0] ?? null;
    const { grant } = exchange;
    if (name !== null && grant?.allows("view", name) === false) {
      // The refusal names each stream that the table could be, so that it does not tell which of them exists.
      const uncovered = candidates.filter((each) => !grant.allows("view", each));
      const what = uncovered.map((exact) => describeMatchers([{ exact }])).join(" or ");
      if (uncovered.some((each) => grant.covers(each))) throw grant.refusal(`does not allow the operation view on ${what}`);
      throw grant.notCovered(what, uncovered, ["view"]);
    }
    const loaded = name === null ? null : await context.files.loadTable(name, exchange.request.signal);
    if (loaded === null) {
      const problem = `table ${quoteInput([...namespace, table].join("."))} does not exist`;
      throw new PicoError("not_found", `${problem}; a stream gets a table with pico topic set --files iceberg`, { what: "table" });
    }
    if (exchange.method === "HEAD") return respond(204);
    const body = `{"metadata-location":${JSON.stringify(loaded.url)},"metadata":${loaded.json},"config":{}}`;
    return protocol.respond(exchange, 200, body, { "content-type": "application/json", "cache-control": NO_STORE });
  },
});

/** Iceberg's Java client encodes a path like a form, and every client escapes a plus sign. */
function decodeName(what: string, raw: string): string {
  return decodeSegment(what, raw.replaceAll("+", " "));
}

/** PyIceberg encodes each level of this parameter twice. That reading counts only if no namespace has the name as it was sent. */
function readParent(parent: string, tables: readonly TableName[]): readonly string[] {
  const levels = parent.split(LEVEL_SEPARATOR);
  if (tables.some((table) => isUnder(table, levels))) return levels;
  try {
    return levels.map(decodeURIComponent);
  } catch {
    // It has a percent sign that is no escape.
    return levels;
  }
}

/** Returns the tables that the token covers, under the names that they have for it. */
async function visibleTables({ context, exchange: { grant } }: Pick<Call<unknown>, "context" | "exchange">): Promise<TableName[]> {
  const isVisible = (name: string): boolean => grant === null || (grant.allows("list", name) && grant.resolve(name) === name);
  return (await context.files.listTables()).filter(isVisible).map((name) => tableNameOf(name, grant?.namePrefix));
}

function isUnder({ namespace }: TableName, levels: readonly string[]): boolean {
  return levels.every((level, at) => namespace[at] === level);
}

/** Selects the tables in the namespace and below it. Throws `not_found` if the namespace does not exist. */
function tablesUnder(visible: readonly TableName[], levels: readonly string[]): TableName[] {
  const tables = visible.filter((table) => isUnder(table, levels));
  if (tables.length > 0 || levels.length === 0 || levels.join(LEVEL_SEPARATOR) === DEFAULT_NAMESPACE) return tables;
  throw new PicoError("not_found", `namespace ${quoteInput(levels.join("."))} does not exist`, { what: "namespace" });
}

export const ICEBERG_ROUTES: RouteFamily = { ...FAMILY, routes: [config, listNamespaces, loadNamespace, listTables, loadTable] };
