/** The roles of a team. A role is only a name for a set of operations, so a token does not store it. */
import { matchesAllStartingWith, toTextMatchers } from "./matcher.ts";
import { ROOT_SCOPE, type Scope } from "./scope.ts";
import { ACCESS_KINDS, GROUP_NAMES, hasOwnOperations } from "./scope-operations.ts";

export const ROLES = ["viewer", "operator", "admin"] as const;
export type Role = (typeof ROLES)[number];

/** What it takes to look at streams, without receiving, settling or committing. */
export const VIEW_OPERATIONS = ["view", "head", "list"] as const;

export type RoleScope = Pick<Scope, "groups" | "ops" | "tokens">;

const NONE = { read: false, write: false };
const READ = { read: true, write: false };

const SCOPES: Readonly<Record<Role, RoleScope>> = {
  viewer: { groups: { stream: NONE, tokens: NONE, admin: READ }, ops: VIEW_OPERATIONS, tokens: [] },
  operator: { groups: { stream: READ, tokens: NONE, admin: READ }, ops: ["create", "append", "trim"], tokens: [] },
  admin: { groups: ROOT_SCOPE.groups, ops: [], tokens: ROOT_SCOPE.tokens },
};

/** A list of streams limits neither the management of tokens nor that of nodes, so the admin of some streams has neither. */
const NARROWED_ADMIN: RoleScope = {
  groups: { stream: ROOT_SCOPE.groups.stream, tokens: NONE, admin: READ },
  ops: ["transfer_stream"],
  tokens: [],
};

/** A role is narrowed if its token covers only some streams. */
export function scopeOfRole(role: Role, { isNarrowed }: { readonly isNarrowed: boolean }): RoleScope {
  return role === "admin" && isNarrowed ? NARROWED_ADMIN : SCOPES[role];
}

export function scopeOfRoleOn(role: Role, streams: Scope["streams"]): RoleScope {
  return scopeOfRole(role, { isNarrowed: !matchesAllStartingWith(toTextMatchers(streams), "/") });
}

/** Returns the role that has exactly the scope's operations, or null. */
export function roleOf(scope: Scope): Role | null {
  if (hasOwnOperations(scope)) return null;
  const summary = summaryOf(scope);
  return ROLES.find((role) => summaryOf(scopeOfRoleOn(role, scope.streams)) === summary) ?? null;
}

function summaryOf({ groups, ops, tokens }: RoleScope): string {
  return JSON.stringify([GROUP_NAMES.map((group) => ACCESS_KINDS.map((kind) => groups[group][kind])), ops.toSorted(), tokens]);
}
