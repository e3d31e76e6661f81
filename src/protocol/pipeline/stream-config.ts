/** `GET` and `PATCH /_streams/{name}`: a stream's configuration as a JSON document. Both protocols serve it, on the stream's owner. */
import { decodeUtf8 } from "../../lib/bytes.ts";
import { PicoError } from "../../lib/errors.ts";
import { KIB } from "../../lib/limits.ts";
import type { Retention, RetentionChange } from "../../metadata/commands/retention.ts";
import type { MaybePromise } from "../../streams/stream-service.ts";
import type { Exchange, ResponseHeaders } from "../http/exchange.ts";
import { type Body, NO_STORE } from "../http/response.ts";
import { RETENTION_LIMIT_DESCRIPTION } from "../wire/field-schemas.ts";
import { quoteInput } from "../wire/quote-input.ts";
import { parseStreamName } from "../wire/stream-name.ts";
import type { ProtocolContext } from "./context.ts";
import type { OwnerRouting } from "./owner-routing.ts";

const CONFIG_PATH = "/_streams";
const PATCH_BYTES_MAX = 16 * KIB;
const PATCH_EXAMPLE = '{"retentionMs": 3600000}';

export const CONFIG_METHODS = "GET, HEAD, PATCH, OPTIONS";

/** Builds a response with the protocol's common headers. */
type Respond = (exchange: Exchange, status: number, body: Body, head: ResponseHeaders) => Response;

export function isConfigPath(rawPath: string): boolean {
  return rawPath.startsWith(CONFIG_PATH) && rawPath.charCodeAt(CONFIG_PATH.length) === 0x2f;
}

/** Requests with other methods are rejected like those for any reserved name. */
export function isConfigRequest({ rawPath, method }: Exchange): boolean {
  return isConfigPath(rawPath) && (method === "GET" || method === "HEAD" || method === "PATCH");
}

/** The error for any other request under `/_streams`. */
export function notAConfigRequest(): PicoError {
  return new PicoError("not_found", "use GET or PATCH /_streams/{name} to read or change a stream's configuration", { what: "path" });
}

export function routeConfigRequest(
  context: ProtocolContext,
  routing: OwnerRouting,
  exchange: Exchange,
  respond: Respond,
): MaybePromise<Response> {
  const name = parseStreamName(exchange.rawPath.slice(CONFIG_PATH.length));
  if (exchange.method === "GET") exchange.operation = "head";
  exchange.gate = context.gate ?? null;
  return routing.route(exchange, name, async () => {
    const { service, bodies } = context;
    const change = exchange.method === "PATCH" ? readPatch(exchange, await bodies.read(exchange)) : {};
    const isChange = change.ms !== undefined || change.bytes !== undefined;
    const settings = isChange ? await service.setRetention(name, change) : (await service.head(name)).settings;
    return respond(exchange, 200, encodeConfig(settings.retention), { "content-type": "application/json", "cache-control": NO_STORE });
  });
}

function encodeConfig(retention: Retention | undefined): string {
  return JSON.stringify({ kafkaTopic: null, partitions: 1, retentionMs: retention?.ms ?? null, retentionBytes: retention?.bytes ?? null });
}

/** Throws `bad_request` unless every member is valid. The content type is ignored, so that `curl -d` works. */
function readPatch({ headers }: Exchange, body: Uint8Array): RetentionChange {
  if (headers["if-match"] !== undefined || headers["if-none-match"] !== undefined) {
    throw new PicoError("bad_request", "a stream's configuration has no ETag; leave out If-Match and If-None-Match", { what: "if-match" });
  }
  let change: RetentionChange = {};
  for (const [member, value] of Object.entries(parseObject(body))) {
    switch (member) {
      case "retentionMs":
        change = { ...change, ms: readLimit(member, value) };
        break;
      case "retentionBytes":
        change = { ...change, bytes: readLimit(member, value) };
        break;
      case "partitions":
        if (value !== 1) throw invalidMember(member, "1, because this server does not support partitioned streams", value);
        break;
      case "kafkaTopic":
        if (value !== null) throw invalidMember(member, "null, because this server does not support the Kafka protocol", value);
        break;
      default:
        throw new PicoError("bad_request", `unknown member ${quoteInput(member)}; retentionMs and retentionBytes can be changed`, {
          what: "body",
        });
    }
  }
  return change;
}

function parseObject(body: Uint8Array): object {
  if (body.length > PATCH_BYTES_MAX) {
    throw new PicoError("payload_too_large", `the body has ${body.length} bytes, the limit is ${PATCH_BYTES_MAX}`, {
      limit: PATCH_BYTES_MAX,
    });
  }
  const text = decodeUtf8(body);
  if (text === null) throw new PicoError("bad_request", `the body is not UTF-8; send JSON such as ${PATCH_EXAMPLE}`, { what: "body" });
  const value = parseJson(text);
  if (typeof value === "object" && value !== null && !Array.isArray(value)) return value;
  throw new PicoError("bad_request", `the body must be a JSON object such as ${PATCH_EXAMPLE}; it is ${quoteInput(text)}`, {
    what: "body",
  });
}

/** Returns undefined if the text is not JSON. */
function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

function readLimit(member: string, value: unknown): number | null {
  if (value === null) return null;
  // `Math.abs` turns -0 into 0.
  if (typeof value === "number" && Number.isSafeInteger(value) && value >= 0) return Math.abs(value);
  throw invalidMember(member, `${RETENTION_LIMIT_DESCRIPTION}, or null for no limit`, value);
}

function invalidMember(member: string, expected: string, value: unknown): PicoError {
  return new PicoError("bad_request", `${member} must be ${expected}; it is ${describe(value)}`, { what: member });
}

function describe(value: unknown): string {
  if (typeof value === "string") return `the string ${quoteInput(value)}`;
  if (Array.isArray(value)) return "a list";
  return typeof value === "object" && value !== null ? "an object" : String(value);
}
