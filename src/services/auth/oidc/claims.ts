/** The claims of a provider's token, and the errors about them. */
import { isObject } from "../../../lib/encoding/json-value.ts";
import { PicoError } from "../../../lib/errors.ts";
import { quote } from "./quote.ts";

export type Claims = Readonly<Record<string, unknown>>;

/** Returns undefined unless the value is an object that has this member itself. */
export function memberOf(value: unknown, name: string): unknown {
  return isObject(value) && Object.hasOwn(value, name) ? value[name] : undefined;
}

export function wrongClaim(name: string, value: unknown, remedy: string): PicoError {
  return refusal(`the token's claim ${name} is ${quote(value)}; ${remedy}`);
}

export function refusal(message: string): PicoError {
  return new PicoError("unauthenticated", message);
}
