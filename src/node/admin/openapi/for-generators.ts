/** Rewrites the keywords of JSON Schema that generators of clients misread. The schemas accept the same values as before. */
import { isObject } from "../../../lib/encoding/json-value.ts";
import { type Json, mapValues } from "./admin-paths.ts";

/** The `patternProperties` of a TypeBox record whose keys are any strings. */
const ANY_KEY = "^(.*)$";

export function forGenerators(operation: Json): Json {
  const requestBody = rewriteSchemas(operation.requestBody, withoutDefault);
  return rewriteSchemas({ ...operation, requestBody }, withTypedValues) as Json;
}

/** Applies `rewrite` to every schema in `value`, innermost first. Examples are data, and stay as they are. */
function rewriteSchemas(value: unknown, rewrite: (schema: Json) => Json): unknown {
  if (Array.isArray(value)) return value.map((item) => rewriteSchemas(item, rewrite));
  if (!isObject(value)) return value;
  const copy = mapValues(value, (member, key) => (key === "example" || key === "examples" ? member : rewriteSchemas(member, rewrite)));
  const isSchema = typeof copy.type === "string" || Array.isArray(copy.type) || Array.isArray(copy.anyOf);
  return isSchema ? rewrite(copy) : copy;
}

/** A generated client sends the default of each member that its caller leaves out, so a `PATCH` would reset all other settings. */
function withoutDefault({ default: fallback, ...schema }: Json): Json {
  if (fallback === undefined || typeof fallback === "object" || schema.description === undefined) return schema;
  return { ...schema, description: `${schema.description}. The default is ${JSON.stringify(fallback)}` };
}

/** Generators ignore `patternProperties`, and would give the values of a map no type. */
function withTypedValues(schema: Json): Json {
  const { patternProperties, ...others } = schema;
  if (!isObject(patternProperties) || patternProperties[ANY_KEY] === undefined) return schema;
  return { ...others, additionalProperties: patternProperties[ANY_KEY] };
}
