/** A token's scope as one line of `name=value` pairs. */
import { type TextMatcher, toTextMatchers } from "../../domain/auth/matcher.ts";
import { OPERATION_GROUPS, PERMISSIONS, type StreamMatcher } from "../../domain/auth/scope.ts";
import type { ShownScope } from "../../wire/schemas/identity.ts";
import { textOrDash } from "./text-or-dash.ts";

export function describeScope(shown: ShownScope): string {
  const { fullScope: scope = shown.scope, limits = {} } = shown;
  const { streams = [], tokens = [], groups = {}, ops = [], audiences = [], autoPrefixStreams = false, expiresAtMs = null } = scope;
  const grouped = (["stream", "tokens", "admin"] as const).flatMap((group) =>
    (["read", "write"] as const).flatMap((flag) => (groups[group]?.[flag] ? OPERATION_GROUPS[group][flag] : [])),
  );
  const allowed = new Set([...grouped, ...ops]);
  const expiry = expiresAtMs === null ? "never" : new Date(expiresAtMs).toISOString();
  return [
    `streams=${textOrDash(streams.flatMap(describeStreams).join(","))}`,
    ...(scope.consumerGroups === undefined ? [] : [`groups=${describeMatchers(toTextMatchers(scope.consumerGroups))}`]),
    ...(autoPrefixStreams ? ["autoPrefix=true"] : []),
    ...(tokens.length > 0 ? [`tokens=${describeMatchers(tokens)}`] : []),
    `ops=${PERMISSIONS.every((operation) => allowed.has(operation) || operation === "view") ? "all" : textOrDash([...allowed].join(","))}`,
    `audiences=${audiences.join(",")}`,
    `expires=${expiry}`,
    ...Object.entries(limits).map(([name, value]) => `${name}=${value}`),
  ].join(" ");
}

function describeStreams(matcher: StreamMatcher): string[] {
  const ownOperations = matcher.ops === undefined ? "" : `[${matcher.ops.join(",")}]`;
  return toTextMatchers([matcher]).map((part) => describeMatcher(part) + ownOperations);
}

function describeMatchers(matchers: readonly TextMatcher[]): string {
  return textOrDash(matchers.map(describeMatcher).join(","));
}

function describeMatcher(matcher: TextMatcher): string {
  return "prefix" in matcher ? `${matcher.prefix}*` : matcher.exact;
}
