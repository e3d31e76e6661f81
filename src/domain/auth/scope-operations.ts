/** Which operations a scope allows, and on which of its streams. If several matchers cover a stream, their operations add up. */
import { OPERATION_GROUPS, type OperationGroup, type Permission, type Scope, STREAM_PERMISSIONS, type StreamMatcher } from "./scope.ts";

export const GROUP_NAMES = Object.keys(OPERATION_GROUPS) as readonly OperationGroup[];
export const ACCESS_KINDS = ["read", "write"] as const;

type Operations = Pick<Scope, "streams" | "groups" | "ops">;

export function isStreamPermission(permission: Permission): boolean {
  return STREAM_PERMISSIONS.some((each) => each === permission);
}

/** Whether a matcher has operations of its own, so that the scope's streams may differ in what they allow. */
export function hasOwnOperations({ streams }: Pick<Scope, "streams">): boolean {
  return streams.some(({ ops }) => ops !== undefined);
}

/** The operations in `ops` and `groups`. Those on streams apply to each matcher that has none of its own. */
export function sharedPermissionsOf({ groups, ops }: Pick<Scope, "groups" | "ops">): Set<Permission> {
  const implied = GROUP_NAMES.flatMap((group) =>
    ACCESS_KINDS.flatMap((kind) => (groups[group][kind] ? OPERATION_GROUPS[group][kind] : [])),
  );
  return withView([...ops, ...implied]);
}

/** Every operation that the scope allows on anything. */
export function permissionsOf(scope: Operations): Set<Permission> {
  return withView([...sharedPermissionsOf(scope), ...scope.streams.flatMap(({ ops = [] }) => ops)]);
}

/** Returns the matchers of the streams on which the scope allows an operation on streams. */
export function matchersAllowing(scope: Operations, permission: Permission): StreamMatcher[] {
  const isShared = sharedPermissionsOf(scope).has(permission);
  return scope.streams.filter(({ ops }) => (ops === undefined ? isShared : withView(ops).has(permission)));
}

export function withView(operations: readonly Permission[]): Set<Permission> {
  const permissions = new Set(operations);
  return permissions.has("read") ? permissions.add("view") : permissions;
}
