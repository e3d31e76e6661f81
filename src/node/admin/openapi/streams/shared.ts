/** Shared by the OpenAPI descriptions of both stream protocols. Parameters are derived from the schemas that validate them. */

import { type TProperties, type TSchema, Type as t } from "@sinclair/typebox";
import type { OperationSpec, ParameterSpec, ResponseSpec } from "../../../../api/http/routes/framework/operation-spec.ts";
import { type PathParameter, STREAM_NAME } from "../../../../api/http/routes/framework/parameters.ts";
import { KEEP_EXISTING } from "../../../../wire/existing-stream.ts";
import { type CompiledFields, titleCase } from "../../../../wire/schema-check.ts";

export interface StreamOperation {
  readonly path: string;
  readonly method: "GET" | "HEAD" | "PUT" | "POST" | "PATCH" | "DELETE" | "OPTIONS";
  readonly spec: OperationSpec;
}

export const NAME_PARAMETER: ParameterSpec = pathParameter("name", STREAM_NAME);

export function pathParameter(name: string, { description, schema, example }: PathParameter<unknown>): ParameterSpec {
  return { name, in: "path", description, schema, ...(example === undefined ? {} : { example }) };
}

/** A header of reads in both protocols. */
export const COMMITTED_READ: ParameterSpec = {
  name: "Pico-Read",
  in: "header",
  description: "`committed` reads only what is in data objects, regardless of which node owns the stream. Not allowed for live reads.",
  // Generators of clients drop an operation if one of its headers has a `const`.
  schema: t.String({ enum: ["committed"] }),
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

export const EXISTING: ParameterSpec = {
  name: KEEP_EXISTING.parameter,
  in: "query",
  description: "With `keep`, a stream or topic that exists with other settings keeps them, and is reported with 200 instead of 409.",
  schema: t.String({ enum: [KEEP_EXISTING.value] }),
};

export const LAST_EVENT_ID: ParameterSpec = {
  name: "Last-Event-ID",
  in: "header",
  description:
    "The id of the last event received, as `EventSource` sends it. With `live=sse` it overrides the position in the URL. " +
    "If the stream has been created again since, the read begins at its start.",
  schema: t.String(),
};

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

/** Adds the 429 of a token's limits, which is `limited` in the operation's format of errors, to any 429 of its own. */
export function withRateLimit({ spec, ...operation }: StreamOperation, limited: ResponseSpec): StreamOperation {
  const own = spec.responses[429];
  const description = own === undefined ? limited.description : `${own.description}. Or: ${limited.description}`;
  const headers = { ...limited.headers, ...own?.headers };
  const response = { ...(operation.method === "HEAD" ? {} : (own ?? limited)), description, headers };
  return { ...operation, spec: { ...spec, responses: { ...spec.responses, 429: response } } };
}
