/** Turns the id and the scope that a client sent into checked values. */

import { endsBetweenSegments, type Matcher, matchesAllStartingWith, textOf, toTextMatchers, withText } from "../../domain/auth/matcher.ts";
import { AUDIENCES, type GroupFlags, type Permission, type Scope, type ScopeInput, type StreamMatcher } from "../../domain/auth/scope.ts";
import { hasOwnOperations, isStreamPermission, permissionsOf, sharedPermissionsOf } from "../../domain/auth/scope-operations.ts";
import { findLesserEntry } from "../../domain/auth/stream-rights.ts";
import { TOKEN_ID_BYTES_MAX } from "../../domain/auth/token-format.ts";
import { inheritLimits } from "../../domain/auth/token-limits.ts";
import { PicoError } from "../../lib/errors.ts";
import type { TokenEntry } from "../../metadata/state/entries.ts";
import { describeMatchers } from "./missing-rights.ts";

/** Requests without a credential get the scope of the token with this id. */
export const ANONYMOUS_ID = "anonymous";

/** Each request is charged to all of them. */
const LIMITED_ISSUERS_MAX = 8;

/** Throws `bad_request`. */
export function checkTokenId(id: string): void {
  const sizeBytes = Buffer.byteLength(id);
  if (sizeBytes === 0 || sizeBytes > TOKEN_ID_BYTES_MAX) throw invalid("id", `has ${sizeBytes} bytes; use 1 to ${TOKEN_ID_BYTES_MAX}`);
  if (/[\p{Cc}\p{Cs}]/u.test(id)) throw invalid("id", `${JSON.stringify(id)} has a control character; use plain text`);
  // URL parsers remove such segments, so the token could not be revoked.
  if (/(^|\/)\.\.?(\/|$)/.test(id)) throw invalid("id", `${JSON.stringify(id)} has a . or .. segment; choose another id`);
}

/** Fills in the missing members of a scope whose shape has been checked. Throws `bad_request` if it could allow nothing. */
export function completeScope(id: string, input: ScopeInput, nowMs: number): Scope {
  const { streams = [], tokens = [], groups = {}, ops = [], audiences = [], autoPrefixStreams = false, expiresAtMs = null } = input;
  const scope: Scope = {
    streams: streams.map(readStreamMatcher),
    tokens,
    groups: { stream: flagsOf(groups.stream), tokens: flagsOf(groups.tokens), admin: flagsOf(groups.admin) },
    ops: [...new Set(ops)],
    audiences: [...new Set(audiences)],
    autoPrefixStreams,
    expiresAtMs,
  };
  checkSharedOperations(scope, [...sharedPermissionsOf(scope)].filter(isStreamPermission));
  if (permissionsOf(scope).size === 0) throw invalid("scope", 'allows no operation; add "ops", or "groups": {"stream": {"read": true}}');
  checkNoLesserEntry(scope);
  if (audiences.length === 0) throw invalid("scope", `has no audience; add "audiences" with any of ${AUDIENCES.join(", ")}`);
  if (autoPrefixStreams && namePrefixOf(scope) === null) {
    throw invalid("scope", 'has autoPrefixStreams, so "streams" must be exactly one prefix, such as [{"prefix": "/tenant/"}]');
  }
  if (id === ANONYMOUS_ID && audiences.includes("admin")) {
    throw invalid("scope", "of the anonymous token has the audience admin, but the admin listener always needs a token; remove it");
  }
  if (expiresAtMs !== null && expiresAtMs <= nowMs) {
    throw invalid(
      "scope",
      `has expiresAtMs ${expiresAtMs}, which is in the past; send Unix milliseconds, such as ${Math.round(nowMs) + 3_600_000}`,
    );
  }
  if (input.consumerGroups === undefined) return scope;
  const resolve = (group: Matcher): Matcher => withText(group, resolveName(namePrefixOf(scope), textOf(group)));
  return { ...scope, consumerGroups: input.consumerGroups.map(resolve).map(withoutNeedlessText) };
}

/** Throws `bad_request` if `shared` would apply to no stream, because its author then expects it to apply to all. */
export function checkSharedOperations(scope: Pick<Scope, "streams">, shared: readonly Permission[]): void {
  if (shared.length === 0 || !hasOwnOperations(scope) || scope.streams.some(({ ops }) => ops === undefined)) return;
  throw invalid("ops", `would allow ${shared.join(", ")} nowhere, because each entry of "streams" has its own; add them to those entries`);
}

/**
 * Throws `bad_request` if an entry of `streams` gives less than a wider one, because its author then expects it to protect its streams.
 * Only new tokens are checked.
 */
export function checkNoLesserEntry(scope: Pick<Scope, "streams" | "groups" | "ops">): void {
  const lesser = findLesserEntry(scope);
  if (lesser === null) return;
  const entry = describeMatchers([lesser.entry]);
  const wider = describeMatchers([lesser.wider]);
  const problem = `gives ${entry} less than ${wider}, which covers it, so the token would still allow ${lesser.omitted.join(", ")} there`;
  throw invalid("scope", `${problem}; rights add up, so narrow the wider entry, or give both these operations`);
}

/** A token without `consumerGroups` gets those of the token that issues it. Throws `bad_request` if a consumer could use none of them. */
export function withConsumerGroups(scope: Scope, issuer: Scope | null): Scope {
  const inherited = issuer?.consumerGroups;
  if (scope.consumerGroups !== undefined || inherited === undefined) return scope;
  const namePrefix = namePrefixOf(scope);
  if (namePrefix !== null && inherited.length > 0 && permissionsOf(scope).has("read") && !hasGroupUnder(namePrefix, inherited)) {
    const problem = `could join no consumer group, because none of its issuer's is under the automatic prefix ${namePrefix}`;
    throw invalid("scope", `${problem}; use an issuer that has such a group, or allow view instead of read`);
  }
  return { ...scope, consumerGroups: inherited };
}

/** The stored name of each group of a token with an automatic prefix begins with that prefix. */
function hasGroupUnder(namePrefix: string, groups: readonly Matcher[]): boolean {
  return groups.some((group) => textOf(group).startsWith(namePrefix)) || matchesAllStartingWith(toTextMatchers(groups), namePrefix);
}

/** Adds the limits that a token asks for, and those that it inherits from the token that issues it. Throws `bad_request`. */
export function withLimits(scope: Scope, { limits: given }: ScopeInput, issuer: Pick<TokenEntry, "id" | "scope"> | null): Scope {
  const limits = inheritLimits(given, issuer?.scope.limits);
  if (limits === undefined) return scope;
  if (issuer?.scope.limits === undefined) return { ...scope, limits };
  const limitedIssuers = [{ id: issuer.id, limits: issuer.scope.limits }, ...(issuer.scope.limitedIssuers ?? [])];
  if (limitedIssuers.length <= LIMITED_ISSUERS_MAX) return { ...scope, limits, limitedIssuers };
  throw invalid("scope", `would count against more than ${LIMITED_ISSUERS_MAX} issuers; issue it with one of those above this token`);
}

/** The prefix that a token's stream names are relative to, or null if they are absolute. */
export function namePrefixOf({ streams, autoPrefixStreams }: Scope): string | null {
  const [only] = streams;
  return autoPrefixStreams && streams.length === 1 && only !== undefined && !("exact" in only) ? textOf(only) : null;
}

/** Returns the absolute form of a name that a token with this `namePrefixOf` uses. */
export function resolveName(prefix: string | null, name: string): string {
  if (prefix === null || name.startsWith(prefix)) return name;
  return `${prefix}${prefix.endsWith("/") ? "" : "/"}${name.replace(/^\/+/, "")}`;
}

/** Returns the matcher in its usual spelling. Hidden streams have no leading slash, so this also keeps a matcher from naming one. */
export function readStreamMatcher({ ops, ...matcher }: StreamMatcher): StreamMatcher {
  const text = "exact" in matcher ? matcher.exact : textOf(matcher) || "/";
  if (!text.startsWith("/")) {
    throw invalid("streams", `has ${JSON.stringify(matcher)}, which matches nothing; stream names begin with a slash`);
  }
  return { ...withoutNeedlessText(matcher), ...(ops && { ops: [...new Set(ops)] }) };
}

function withoutNeedlessText(matcher: Matcher): Matcher {
  return "startsWith" in matcher && endsBetweenSegments(matcher.startsWith) ? { prefix: matcher.startsWith } : matcher;
}

function flagsOf({ read = false, write = false }: Partial<GroupFlags> = {}): GroupFlags {
  return { read, write };
}

function invalid(what: string, problem: string): PicoError {
  return new PicoError("bad_request", `${what} ${problem}`, { what });
}
