/**
 * Validates headers and query parameters with compiled TypeBox schemas. Values remain strings. A schema checks only their
 * syntax, and its `description` appears in the error message. Ranges and combinations are checked when the values are parsed.
 */
import type { TObject, TProperties } from "@sinclair/typebox";
import { type TypeCheck, TypeCompiler } from "@sinclair/typebox/compiler";
import { PicoError } from "../lib/errors.ts";
import { quoteInput } from "./quote-input.ts";

export interface CompiledFields<T extends TProperties> {
  readonly schema: TObject<T>;
  readonly compiled: TypeCheck<TObject<T>>;
  readonly part: "header" | "parameter";
}

export function compileFields<T extends TProperties>(part: "header" | "parameter", schema: TObject<T>): CompiledFields<T> {
  return { schema, compiled: TypeCompiler.Compile(schema), part };
}

/** Throws `bad_request` naming the first field that does not match its schema. Fields without a schema are ignored. */
export function checkFields<T extends TProperties>(checked: CompiledFields<T>, values: Readonly<Record<string, unknown>>): void {
  if (checked.compiled.Check(values)) return;
  const failure = checked.compiled.Errors(values).First();
  const name = failure?.path.slice(1) ?? "";
  throw invalidField(checked.part, name, failure?.schema.description ?? "a valid value", String(values[name] ?? ""));
}

/** Builds an error such as `header Pico-TTL must be a whole number ...; it is "x"`. */
export function invalidField(part: "header" | "parameter", name: string, expected: string, value: string): PicoError {
  const shown = part === "header" ? titleCase(name) : name;
  return new PicoError("bad_request", `${part} ${shown} must be ${expected}; it is ${quoteInput(value)}`, { what: name });
}

/** Converts a header name to its usual spelling: `pico-ttl` becomes `Pico-TTL`. */
export function titleCase(header: string): string {
  return header
    .split("-")
    .map((word) => (word === "ttl" ? word.toUpperCase() : word.charAt(0).toUpperCase() + word.slice(1)))
    .join("-");
}
