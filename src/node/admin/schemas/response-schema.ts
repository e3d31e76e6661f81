/** Prepares the shared TypeBox schemas for a route's `response` and `body` options. */
import type { TSchema } from "@sinclair/typebox";

/**
 * Declares one response of a route.
 *
 * The compiler checks the handler's result against the schema, and tests check real responses. Elysia does not
 * (`noValidate`): one unexpected value would replace the response with an error, just when an operator needs to see
 * it. Elysia would also reject bigints.
 */
export function response<Schema extends TSchema>(schema: Schema, description: string, example: NoInfer<Schema>["static"]): Schema {
  return { ...annotate(schema, description, example), noValidate: true };
}

/** Returns a copy of the schema with the description and the example that the OpenAPI document shows for this use of it. */
export function annotate<Schema extends TSchema>(schema: Schema, description: string, example: unknown): Schema {
  // Unlike JSON Schema, Elysia forbids unknown fields unless the schema allows them.
  const defaults = schema.type === "object" ? { additionalProperties: true } : {};
  return { ...defaults, ...schema, description, examples: [example] };
}
