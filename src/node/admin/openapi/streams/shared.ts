/** Shared by the OpenAPI descriptions of both stream protocols. Parameters are derived from the schemas that validate them. */
import { type TProperties, type TSchema, Type as t } from "@sinclair/typebox";
import { STREAM_NAME_BYTES_MAX } from "../../../../lib/limits.ts";
import { type CompiledFields, titleCase } from "../../../../wire/schema-check.ts";
import type { HeaderSpec, OperationSpec, ParameterSpec, ResponseSpec } from "./operation-spec.ts";

export interface StreamOperation {
  readonly path: string;
  readonly method: "GET" | "HEAD" | "PUT" | "POST" | "PATCH" | "DELETE" | "OPTIONS";
  readonly spec: OperationSpec;
}

/** What differs between the protocols in a route that both serve. */
export interface SharedRoute {
  readonly tag: string;
  /** The responses that all of the protocol's stream operations share. */
  readonly responses: Readonly<Record<number, ResponseSpec>>;
  readonly gone: ResponseSpec;
  readonly tooLarge: ResponseSpec;
  readonly badRequest: (message: string) => ResponseSpec;
  readonly conflict: (description: string, message: string) => ResponseSpec;
}

/** The rules of `checkStreamName`, except for the length in bytes. */
const NAME_PATTERN = "^(?!(.*/)?\\.\\.?(/|$))[^\\u0000-\\u001f\\u007f-\\u009f]+$";

export const NAME_PARAMETER: ParameterSpec = {
  name: "name",
  in: "path",
  description: `Stream or topic name without its leading slash (the explorer removes one). It is the rest of the path, including further slashes, percent-decoded once. With the leading slash it has at most ${STREAM_NAME_BYTES_MAX} bytes. It must not contain control characters or the segments "." and "..".`,
  schema: t.String({ minLength: 1, maxLength: STREAM_NAME_BYTES_MAX - 1, pattern: NAME_PATTERN }),
  example: "orders/live",
};

/** A header of reads in both protocols. */
export const COMMITTED_READ: ParameterSpec = {
  name: "Pico-Read",
  in: "header",
  description: "`committed` reads only what is in data objects, regardless of which node owns the stream. Not allowed for live reads.",
  schema: t.Literal("committed"),
};

export const IF_MATCH: ParameterSpec = {
  name: "If-Match",
  in: "header",
  description: "An `ETag` from HEAD or from a read that reached the tail. The request gets 412 if the stream has changed since.",
  schema: t.String(),
};

export const IF_NONE_MATCH: ParameterSpec = {
  name: "If-None-Match",
  in: "header",
  description: "An `ETag` that the client has, or `*` for any. If it matches, a read gets 304 and any other request 412.",
  schema: t.String(),
};

export const LAST_EVENT_ID: ParameterSpec = {
  name: "Last-Event-ID",
  in: "header",
  description: "The id of the last event received, as `EventSource` sends it. With `live=sse` it overrides the position in the URL.",
  schema: t.String(),
};

export const Bytes = t.String({ format: "binary" });
export const Offset = t.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER });
export const FlagValue = t.Literal("true");

/** Returns the parameters that a header or query schema validates. `Content-Type` is left out, because the body's description has it. */
export function parametersOf<T extends TProperties>(
  part: CompiledFields<T>,
  examples: Readonly<Record<string, string>> = {},
): ParameterSpec[] {
  return Object.entries<TSchema>(part.schema.properties)
    .filter(([name]) => name !== "content-type")
    .map(([name, { title = "", description = "", ...schema }]) => ({
      name: part.part === "header" ? titleCase(name) : name,
      in: part.part === "header" ? "header" : "query",
      description: description === "a text" ? title : `${title} ${description.charAt(0).toUpperCase()}${description.slice(1)}.`,
      schema: schema as TSchema,
      ...(examples[name] === undefined ? {} : { example: examples[name] }),
    }));
}

export function header(description: string, schema: TSchema = t.String(), isRequired = false): HeaderSpec {
  return { description, schema, isRequired };
}

export const RETRY_AFTER = { "Retry-After": header("Seconds to wait before retrying", t.Integer({ minimum: 0 }), true) };

/** The 307 response of operations that only a stream's owner serves. */
export const REDIRECT: ResponseSpec = {
  description: "Another node owns the stream. Repeat the request there unchanged, including its body",
  headers: { Location: header("URL of the stream on the owner's listener for the same protocol", t.String({ format: "uri" }), true) },
};
