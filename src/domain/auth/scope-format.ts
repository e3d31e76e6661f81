/**
 * The layouts of a scope in a stored token. A signed token has the same two for its streams.
 *
 * - Version 1 is the scope's JSON, with only `prefix` and `exact` in its matchers. A node of 0.10.0 reads each prefix as plain text.
 *   So does this one, unless the prefix ends in a letter or a digit: then it covers whole segments.
 * - Version 2 is `{"version": 2, "scope": SCOPE}`, with the scope as the API has it. It needs command version 17.
 *
 * Version 1 is written whenever a node of 0.10.0 reads it with the same meaning, and for a scope that was read from it.
 */
import { endsBetweenSegments, type TextMatcher, textOf, toTextMatchers } from "./matcher.ts";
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

/** Writes each prefix such as `/users/1` as that stream and the prefix `/users/1/`, which mean the same and fit version 1. */
export function spellOutSegments(streams: readonly StreamMatcher[]): StreamMatcher[] {
  return streams.flatMap((matcher) => (isSegmentPrefix(matcher) && matcher.ops === undefined ? toTextMatchers([matcher]) : [matcher]));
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
export function isSegmentPrefix(matcher: StreamMatcher): boolean {
  return "prefix" in matcher && !endsBetweenSegments(matcher.prefix);
}
