/** Generates the OpenAPI paths of the admin API from its routes, with Elysia's OpenAPI plugin. */
import { toOpenAPISchema } from "@elysiajs/openapi/openapi";
import type { AnyElysia } from "elysia";
import { isObject } from "../../../lib/encoding/json-value.ts";

export type Json = Record<string, unknown>;

/** OpenAPI operations by path and lower-case method. */
export type Paths = Record<string, Record<string, Json>>;

/** A parameter, a header or a media type. */
interface WithSchema {
  readonly schema: Json;
}

type GeneratedOperation = {
  readonly parameters?: readonly WithSchema[];
  readonly requestBody?: { readonly content: Record<string, WithSchema> };
  readonly responses: Record<string, { readonly content: Record<string, WithSchema>; readonly headers?: Record<string, WithSchema> }>;
};

/**
 * This calls the plugin's generator instead of mounting `openapi()`. The plugin's own route serves one fixed document,
 * whereas ours names the Durable Streams listener, whose address is not known until later in startup.
 */
export function adminPaths(routes: AnyElysia): Paths {
  // Without `staticFile: false`, the plugin skips paths that contain a dot, such as /openapi.json.
  const { paths } = toOpenAPISchema(routes, { staticFile: false });
  const generated = withNullChoices(paths) as Record<string, Record<string, GeneratedOperation>>;
  return mapValues(generated, (operations) => mapValues(operations, liftAnnotations));
}

/** For a choice that may be null, the plugin adds null to the `type` but not to the `const` or `enum`, which then forbids it. */
function withNullChoices(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(withNullChoices);
  if (!isObject(value)) return value;
  const copy = mapValues(value, withNullChoices);
  const { const: only, enum: choices = only === undefined ? undefined : [only], ...others } = copy;
  const isNullable = Array.isArray(copy.type) && copy.type.includes("null");
  return isNullable && Array.isArray(choices) ? { ...others, enum: [...choices, null] } : copy;
}

/** The plugin leaves descriptions and examples inside the schemas. This moves them to where OpenAPI viewers look for them. */
function liftAnnotations({ parameters, requestBody, responses, ...operation }: GeneratedOperation): Json {
  return {
    ...operation,
    parameters: parameters?.map((parameter) => ({ ...parameter, ...splitSchema(parameter) })),
    requestBody: requestBody && {
      ...requestBody,
      // The plugin marks every body as required.
      required: Object.values(requestBody.content).every(({ schema }) => schema.default === undefined),
      content: mapValues(requestBody.content, toMediaType),
    },
    responses: mapValues(responses, ({ content, headers, ...response }, status) => ({
      ...response,
      headers: headers && mapValues(headers, (header) => ({ ...splitSchema(header), required: true })),
      content: status === "204" ? undefined : mapValues(content, toMediaType),
    })),
  };
}

function toMediaType(content: WithSchema): Json {
  const { schema, example } = splitSchema(content);
  return { schema, example };
}

/** Separates a schema from its annotations. Also removes the options that are only meant for Elysia. */
function splitSchema({ schema: annotated }: WithSchema): Json {
  const { description, examples, noValidate: _noValidate, error: _error, ...schema } = annotated;
  if (schema.additionalProperties === true) delete schema.additionalProperties;
  return { description, schema, example: Array.isArray(examples) ? examples[0] : undefined };
}

export function mapValues<From, To>(record: Readonly<Record<string, From>>, map: (value: From, key: string) => To): Record<string, To> {
  return Object.fromEntries(Object.entries(record).map(([key, value]) => [key, map(value, key)]));
}
