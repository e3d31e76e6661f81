/**
 * The layouts of a scope in a stored token. A signed token has the same two for its streams.
 *
 * - Version 1 is the scope's JSON, with only `prefix` and `exact` in its matchers. A prefix is plain text, unless it ends in a letter or a
 *   digit: then it covers whole segments. Releases up to 0.10.0 took every prefix for plain text.
 * - Version 2 is `{"version": 2, "scope": SCOPE}`, with the scope as the API has it.
 *
 * Version 1 is written whenever every release reads it with the same meaning, and for a scope that was read from it.
 */
import { endsBetweenSegments, type TextMatcher, textOf } from "./matcher.ts";
import type { Scope, StreamMatcher } from "./scope.ts";

/** The members of a scope in which the versions differ. */
export type VersionedMembers = Pick<Scope, "streams" | "consumerGroups" | "hasNarrowedPrefixes">;

type ScopeV1 = Omit<Scope, keyof VersionedMembers> & { readonly streams: readonly TextMatcher[] };
type StoredScope = ScopeV1 | { readonly version: 2; readonly scope: Scope };

const ENDS_IN_LETTER_OR_DIGIT = /[\p{L}\p{M}\p{N}]$/u;

export function encodeScope(scope: Scope): string {
  const { hasNarrowedPrefixes: _, ...members } = scope;
  const stored: StoredScope = fitsVersion1(scope) ? { ...members, streams: encodeStreamsV1(scope.streams) } : { version: 2, scope };
  return JSON.stringify(stored);
}

export function decodeScope(json: string): Scope {
  const stored: StoredScope = JSON.parse(json);
  if ("version" in stored) return stored.scope;
  const streams = decodeStreamsV1(stored.streams);
  return { ...stored, streams, ...(streams.some(isSegmentPrefix) && { hasNarrowedPrefixes: true }) };
}

export function fitsVersion1({ streams, consumerGroups, hasNarrowedPrefixes }: VersionedMembers): boolean {
  if (hasNarrowedPrefixes === true) return true;
  const fits = (matcher: StreamMatcher): boolean => {
    if (matcher.ops !== undefined || isSegmentPrefix(matcher)) return false;
    return !("startsWith" in matcher && ENDS_IN_LETTER_OR_DIGIT.test(matcher.startsWith));
  };
  return consumerGroups === undefined && streams.every(fits);
}

/** Only for the streams of a scope that fits version 1. */
export function encodeStreamsV1(streams: readonly StreamMatcher[]): TextMatcher[] {
  return streams.map((matcher) => ("exact" in matcher ? matcher : { prefix: textOf(matcher) }));
}

export function decodeStreamsV1(streams: readonly TextMatcher[]): StreamMatcher[] {
  return streams.map((matcher) => {
    const isText = isSegmentPrefix(matcher) && !ENDS_IN_LETTER_OR_DIGIT.test(textOf(matcher));
    return isText ? { startsWith: textOf(matcher) } : matcher;
  });
}

/** Whether it is a prefix that would cover more as plain text. */
function isSegmentPrefix(matcher: StreamMatcher): boolean {
  return "prefix" in matcher && !endsBetweenSegments(matcher.prefix);
}
