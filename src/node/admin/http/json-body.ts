/** Reads the small JSON bodies of admin requests. */

import type { TSchema } from "@sinclair/typebox";
import { TypeCompiler, type ValueError } from "@sinclair/typebox/compiler";
import { RequestBodies } from "../../../api/http/server/request-body.ts";
import { utf8Decoder } from "../../../lib/bytes.ts";
import { mimeOf } from "../../../lib/encoding/mime.ts";
import { isPicoError, PicoError } from "../../../lib/errors.ts";
import { KIB } from "../../../lib/units.ts";
import { parseBoundedJson } from "../../../wire/bounded-json.ts";
import { quoteInput } from "../../../wire/quote-input.ts";
import { annotate } from "../schemas/response-schema.ts";
import { exchangeOf } from "./api-request.ts";

/** Request body: a small JSON value. */
export const ADMIN_BODY_BYTES_MAX = 64 * KIB;
const JSON_TYPE = "application/json";

export interface JsonBodyOptions<Schema extends TSchema> {
  readonly description: string;
  readonly example: Schema["static"];
  /** An empty body either has a default value, or is rejected with a description of what to `send` instead. */
  readonly ifEmpty: { readonly default: Schema["static"] } | { readonly send: string };
}

export interface JsonBodyHooks<Schema extends TSchema> {
  readonly body: Schema;
  /** `"json"` never runs; it gives the OpenAPI plugin the content type. */
  readonly parse: [(context: { readonly request: Request }) => Promise<unknown>, "json"];
}

/**
 * Returns the `body` and `parse` options of a route that takes JSON. The parser throws `bad_request` and `payload_too_large`.
 *
 * Elysia's own parser has no size limit per route and accepts any content type. This one also validates the value before
 * Elysia does, for two reasons. Elysia merges a schema's defaults into the body first, which makes `null` and `[]` valid.
 * And it pretty-prints an invalid body into its error, at a cost that grows with the square of the nesting depth.
 */
export function jsonBody<Schema extends TSchema>(schema: Schema, options: JsonBodyOptions<Schema>): JsonBodyHooks<Schema> {
  const { description, example, ifEmpty } = options;
  const validator = TypeCompiler.Compile(schema);
  const bodies = new RequestBodies(ADMIN_BODY_BYTES_MAX, { tooLargeRemedy: "send less, because the admin API's limit is fixed" });

  async function parse({ request }: { readonly request: Request }): Promise<unknown> {
    const exchange = exchangeOf(request);
    const bytes = await bodies.read(exchange);
    if (bytes.length === 0) {
      if ("default" in ifEmpty) return ifEmpty.default;
      throw badRequest(`the request has no body; send ${ifEmpty.send}`, "body");
    }
    const contentType = exchange.headers["content-type"] ?? "";
    if (mimeOf(contentType) !== JSON_TYPE) {
      throw badRequest(`header Content-Type must be ${JSON_TYPE}; it is ${quoteInput(contentType)}`, "content-type");
    }
    const value = parseJson(bytes);
    if (validator.Check(value)) return value;
    throw invalidValue("body", validator.Errors(value).First());
  }

  const body = { ...annotate(schema, description, example), ...("default" in ifEmpty ? ifEmpty : {}) };
  return { body, parse: [parse, "json"] };
}

/**
 * Returns the 400 error for a `part` of the request ("body", "query") that does not match its schema. The schema's
 * `error` option, if set, replaces TypeBox's explanation.
 */
export function invalidValue(part: string, error: ValueError | undefined): PicoError {
  if (error === undefined) return badRequest(`the ${part} is invalid`, part);
  const subject = error.path === "" ? `the ${part}` : `${error.path.slice(1)} of the ${part}`;
  const explanation = typeof error.schema.error === "string" ? error.schema.error : error.message;
  return badRequest(`${subject} is ${summarize(error.value)}: ${explanation}`, part);
}

/** Describes a value in a few words, however large it is. */
function summarize(value: unknown): string {
  if (value === undefined) return "missing";
  if (typeof value === "string") return quoteInput(value);
  if (Array.isArray(value)) return "a list";
  return typeof value === "object" && value !== null ? "an object" : String(value);
}

function parseJson(bytes: Uint8Array): unknown {
  try {
    return parseBoundedJson(utf8Decoder.decode(bytes), "the body");
  } catch (error) {
    throw isPicoError(error) ? error : badRequest("the body is not valid JSON", "body", error);
  }
}

function badRequest(message: string, what: string, cause?: unknown): PicoError {
  return new PicoError("bad_request", message, { what }, cause);
}
