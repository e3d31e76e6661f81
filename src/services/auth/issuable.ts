/** What a token may pass on to the tokens that it issues, so that a form can offer only that. */
import { ROLES, type Role, scopeOfRoleOn } from "../../domain/auth/roles.ts";
import type { Permission, Scope } from "../../domain/auth/scope.ts";
import { ACCESS_KINDS, GROUP_NAMES, permissionsOf } from "../../domain/auth/scope-operations.ts";
import { streamRightsOf } from "../../domain/auth/stream-rights.ts";
import { findWidening } from "./scope-rules.ts";

const NO_FLAGS = { read: false, write: false };
const NO_GROUPS: Scope["groups"] = { stream: NO_FLAGS, tokens: NO_FLAGS, admin: NO_FLAGS };

export interface Issuable {
  readonly ops: Permission[];
  /** The flags of `groups`, such as `stream.read`. */
  readonly groups: string[];
  readonly roles: Role[];
}

/** Lists what the scope may pass on for at least one entry of its streams. */
export function issuableOf(parent: Scope): Issuable {
  // Entries with the same operations can pass on the same, so one of each is tried.
  const entries = new Map(streamRightsOf(parent).map(({ ops, ...matcher }) => [ops.join(), [matcher]]));
  const streamChoices = entries.size === 0 ? [[]] : [...entries.values()];
  const mayIssue = (child: Partial<Scope>): boolean =>
    findWidening(parent, { ...parent, groups: NO_GROUPS, ops: [], tokens: [], ...child }) === null;
  const groups = GROUP_NAMES.flatMap((group) =>
    ACCESS_KINDS.filter((kind) => {
      const flags = { ...NO_GROUPS, [group]: { ...NO_FLAGS, [kind]: true } };
      return streamChoices.some((streams) => mayIssue({ streams, groups: flags }));
    }).map((kind) => `${group}.${kind}`),
  );
  const roles = ROLES.filter((role) => streamChoices.some((streams) => mayIssue({ streams, ...scopeOfRoleOn(role, streams) })));
  return { ops: [...permissionsOf(parent)], groups, roles };
}
