/**
 * How a scope, or `--outbox-allow`, selects names. A prefix covers whole segments: `/users/1` covers `/users/1` and `/users/1/notes`,
 * but not `/users/12`. That rule is `toTextMatchers`, and every check works on its result.
 */

export type PrefixMatcher = { readonly prefix: string } | { readonly startsWith: string };
export type Matcher = PrefixMatcher | { readonly exact: string };

/** A matcher whose prefix is plain text. The ids of tokens are not paths, so a scope selects them with these. */
export type TextMatcher = { readonly prefix: string } | { readonly exact: string };

export function toTextMatchers(matchers: readonly Matcher[]): TextMatcher[] {
  return matchers.flatMap((matcher): TextMatcher[] => {
    if ("exact" in matcher) return [{ exact: matcher.exact }];
    if ("startsWith" in matcher) return [{ prefix: matcher.startsWith }];
    const { prefix } = matcher;
    return endsBetweenSegments(prefix) ? [{ prefix }] : [{ exact: prefix }, { prefix: `${prefix}/` }];
  });
}

/** Such a prefix means the same as plain text and as whole segments. */
export function endsBetweenSegments(prefix: string): boolean {
  return prefix === "" || prefix.endsWith("/");
}

/** Whether the prefix covers the name, as whole segments. */
export function isUnderPrefix(prefix: string, name: string): boolean {
  return matches(toTextMatchers([{ prefix }]), name);
}

export function matches(matchers: readonly TextMatcher[], name: string): boolean {
  for (const matcher of matchers) {
    if ("prefix" in matcher ? name.startsWith(matcher.prefix) : name === matcher.exact) return true;
  }
  return false;
}

/** Whether every name that begins with `text` matches. */
export function matchesAllStartingWith(matchers: readonly TextMatcher[], text: string): boolean {
  return matchers.some((matcher) => "prefix" in matcher && text.startsWith(matcher.prefix));
}

/** Whether `outer` matches every name that `inner` does. */
export function contains(outer: readonly TextMatcher[], inner: readonly TextMatcher[]): boolean {
  return inner.every((matcher) => ("prefix" in matcher ? matchesAllStartingWith(outer, matcher.prefix) : matches(outer, matcher.exact)));
}

export function textOf(matcher: Matcher): string {
  if ("exact" in matcher) return matcher.exact;
  return "prefix" in matcher ? matcher.prefix : matcher.startsWith;
}

/** Returns a matcher of the same kind, and with the same further members, for another text. */
export function withText<Kind extends Matcher>(matcher: Kind, text: string): Kind {
  if ("exact" in matcher) return { ...matcher, exact: text };
  return "prefix" in matcher ? { ...matcher, prefix: text } : { ...matcher, startsWith: text };
}

/** Reads a prefix as a command line spells it. A trailing `*` makes it plain text. */
export function prefixMatcherOf(text: string): PrefixMatcher {
  return text.endsWith("*") ? { startsWith: text.slice(0, -1) } : { prefix: text };
}
