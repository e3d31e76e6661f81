/** What a scope allows, and whether one scope lies within another. */

import { type Matcher, OPERATION_GROUPS, type OperationGroup, type Permission, type Scope } from "../../domain/auth/scope.ts";
import { findHigherLimit } from "../../domain/auth/token-limits.ts";

export const GROUP_NAMES = Object.keys(OPERATION_GROUPS) as readonly OperationGroup[];
const ACCESS_KINDS = ["read", "write"] as const;
const ADMIN_PERMISSIONS: readonly Permission[] = [...OPERATION_GROUPS.admin.read, ...OPERATION_GROUPS.admin.write];

export function permissionsOf({ groups, ops }: Pick<Scope, "groups" | "ops">): Set<Permission> {
  const implied = GROUP_NAMES.flatMap((group) =>
    ACCESS_KINDS.flatMap((kind) => (groups[group][kind] ? OPERATION_GROUPS[group][kind] : [])),
  );
  const permissions = new Set([...ops, ...implied]);
  return permissions.has("read") ? permissions.add("view") : permissions;
}

export function matches(matchers: readonly Matcher[], name: string): boolean {
  for (const matcher of matchers) {
    if ("prefix" in matcher ? name.startsWith(matcher.prefix) : name === matcher.exact) return true;
  }
  return false;
}

/** Whether every name that begins with `prefix` matches. */
export function matchesPrefix(matchers: readonly Matcher[], prefix: string): boolean {
  return matchers.some((matcher) => "prefix" in matcher && prefix.startsWith(matcher.prefix));
}

/** Admin operations concern the whole cluster. Only a scope that names some streams, but not all, limits them to those. */
export function isConfined({ streams }: Pick<Scope, "streams">): boolean {
  return streams.length > 0 && !matchesPrefix(streams, "/");
}

/** Describes the first thing that `child` allows and `parent` does not. Returns null if there is none. */
export function findWidening(parent: Scope, child: Scope): string | null {
  for (const member of ["streams", "tokens"] as const) {
    const outside = child[member].find((matcher) => !isWithin(parent[member], matcher));
    if (outside !== undefined) return `${member} has ${JSON.stringify(outside)}`;
  }
  for (const group of GROUP_NAMES) {
    const kind = ACCESS_KINDS.find((each) => child.groups[group][each] && !parent.groups[group][each]);
    if (kind !== undefined) return `groups.${group}.${kind} is true`;
  }
  const permissions = permissionsOf(parent);
  const operation = child.ops.find((each) => !permissions.has(each));
  if (operation !== undefined) return `ops has ${operation}`;
  const audience = child.audiences.find((each) => !parent.audiences.includes(each));
  if (audience !== undefined) return `audiences has ${audience}`;
  if (parent.expiresAtMs !== null && (child.expiresAtMs ?? Number.POSITIVE_INFINITY) > parent.expiresAtMs) {
    return `expiresAtMs is missing or later than ${parent.expiresAtMs}`;
  }
  const granted = permissionsOf(child);
  if (isConfined(parent) && child.streams.length === 0 && ADMIN_PERMISSIONS.some((each) => granted.has(each))) {
    return "it has admin operations but no streams, which would extend them to all streams";
  }
  return findHigherLimit(parent.limits, child.limits);
}

function isWithin(parents: readonly Matcher[], matcher: Matcher): boolean {
  return "prefix" in matcher ? matchesPrefix(parents, matcher.prefix) : matches(parents, matcher.exact);
}
