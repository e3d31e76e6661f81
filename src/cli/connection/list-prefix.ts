/** The PREFIX of the commands that list names. It is spelled as for a token. */
import type { ListPrefixOptions } from "../../client/core/arguments/list-prefix.ts";
import { prefixMatcherOf } from "../../domain/auth/matcher.ts";
import { invalidFlagValue } from "../framework/flag-values.ts";

export const LIST_PREFIX_HELP = "only this name and those below it; end it with * for plain text, as in 'mail-*'";
export const LIST_PREFIX_OPERAND = { name: "PREFIX", help: LIST_PREFIX_HELP, isOptional: true } as const;

/** Throws `settings`. */
export function parseListPrefix(operand: string | undefined): ListPrefixOptions {
  if (operand === undefined) return {};
  // An unset shell variable must not select every name.
  if (operand === "") throw invalidFlagValue({ text: operand, origin: "PREFIX" }, "is empty; provide a value or omit it");
  return prefixMatcherOf(operand);
}
