/** The values with which `pico auth sign` and `pico admin tokens issue` describe what a token may do. */

import { type Matcher, type PrefixMatcher, prefixMatcherOf } from "../../domain/auth/matcher.ts";
import { shellQuote } from "../../lib/shell-quote.ts";
import { defineCallFlag, type FlagDefinition } from "../framework/flag-definition.ts";
import { type FlagValues, invalidFlagValue, type RawValue } from "../framework/flag-values.ts";
import { parseStreamOperand } from "./open-stream.ts";
import { rejectStreamUrl } from "./stream-url.ts";

/** Reads a flag that may be repeated, and whose values may be lists with commas. Throws `settings`. */
export function readWords<Word extends string>(values: FlagValues, flag: string, known: readonly Word[]): Word[] {
  const words = values.list(flag).flatMap(({ text: list, origin }) =>
    list.split(",").map((text) => {
      const word = known.find((candidate) => candidate === text.trim());
      if (word === undefined) throw invalidFlagValue({ text, origin }, `is not valid; use ${known.join(", ")}`);
      return word;
    }),
  );
  return [...new Set(words)];
}

export const PREFIX_HELP = "this stream and all below it, or / for all; end it with * for plain text, as in '/mail-*'";

/** Reads a value of `--prefix`, and adds a missing leading slash. Throws `settings`. */
export function parseStreamPrefix(given: RawValue): PrefixMatcher {
  rejectStreamUrl(given, "admin");
  rejectStarSegment(given);
  // A `*` is only for a prefix that ends within a segment.
  const text = /[^/*]\*$/.test(given.text) ? given.text : parsePrefix(given);
  return prefixMatcherOf(text.startsWith("/") ? text : `/${text}`);
}

/** Reads the name of one stream. Refuses a last `*`, with which lists of tokens show a prefix. Throws `settings`. */
export function parseExactStream(given: RawValue): Matcher {
  const exact = parseStreamOperand(given.text);
  rejectStarSegment(given);
  if (!exact.endsWith("*")) return { exact };
  const start = exact.replace(/\*+$/, "");
  const prefix = start.endsWith("/") ? start : `${start}*`;
  throw invalidFlagValue(given, `is a pattern, but a stream's name is literal; write --prefix ${shellQuote(prefix)}`);
}

function rejectStarSegment(given: RawValue): void {
  const at = given.text.search(/(?<=^|\/)\*+\//);
  if (at < 0) return;
  const prefix = shellQuote(given.text.slice(0, at) || "/");
  throw invalidFlagValue(given, `is a pattern, but names are literal; name each stream, or write --prefix ${prefix} for all below it`);
}

export const GROUP_FLAG: FlagDefinition = {
  ...defineCallFlag(
    "--group",
    "GROUP",
    "a consumer group that it may join, reset or delete, or a queue that it may use; a trailing * stands for any text; may be repeated",
    "any",
  ),
  isRepeatable: true,
};

export function readConsumerGroups(values: FlagValues): { readonly consumerGroups?: readonly Matcher[] } {
  const consumerGroups = values.list("--group").map(({ text }) => (text.endsWith("*") ? prefixMatcherOf(text) : { exact: text }));
  return consumerGroups.length === 0 ? {} : { consumerGroups };
}

/** Refuses a needless `*`, which would be taken for a part of the name. Throws `settings`. */
export function parsePrefix(given: RawValue): string {
  if (!given.text.endsWith("*")) return given.text;
  throw invalidFlagValue(given, `is a pattern, but a prefix is literal; write ${shellQuote(given.text.replace(/\*+$/, "") || "/")}`);
}
