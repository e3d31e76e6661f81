/** Reads a user's roles from the claim that `--oidc-roles` names, in each of the shapes that providers give it. */
import { isObject } from "../../../lib/encoding/json-value.ts";
import { type Claims, memberOf, refusal, wrongClaim } from "./claims.ts";

/** Returns null if the token lacks the claim. Throws `unauthenticated` if it has another shape, or the provider has left the roles out. */
export function readRoles(claims: Claims, path: string): readonly string[] | null {
  const value = findMember(claims, path);
  if (value === undefined) {
    checkNotLeftOut(claims, path);
    return null;
  }
  return [value].flat(2).flatMap((item) => {
    const roles = rolesIn(item);
    if (roles !== null) return roles;
    throw wrongClaim(
      path,
      value,
      "--oidc-roles must name a claim that has a role, a list of roles, or an object that maps each role to true or to its organizations",
    );
  });
}

/** A name may itself have dots, as a URL or a client's id does. So at each level, the longest name that leads to a value applies. */
function findMember(parent: unknown, path: string): unknown {
  let found: unknown = memberOf(parent, path) ?? undefined;
  for (let dot = path.lastIndexOf("."); found === undefined && dot > 0; dot = path.lastIndexOf(".", dot - 1)) {
    const child = memberOf(parent, path.slice(0, dot));
    if (child !== undefined) found = findMember(child, path.slice(dot + 1));
  }
  return found;
}

/** Returns null for an unknown shape. A template of claims gives null for a role that the user lacks. */
function rolesIn(item: unknown): readonly string[] | null {
  if (item === null) return [];
  if (typeof item === "string") return [item];
  if (Number.isSafeInteger(item)) return [String(item)];
  if (!isObject(item)) return null;
  const values = Object.values(item);
  if (values.every((value) => typeof value === "boolean")) return Object.keys(item).filter((role) => item[role] === true);
  return values.every(isOrganizationMap) ? Object.keys(item) : null;
}

/** Zitadel maps each role to the organizations that grant it. The keys of other objects may be anything, such as clients. */
function isOrganizationMap(value: unknown): boolean {
  return isObject(value) && Object.values(value).every((domain) => typeof domain === "string");
}

/**
 * Entra replaces more than 200 groups with a reference to its own API. Such a user must not count as one without a role, because the
 * token of their role may allow less than that of all users.
 */
function checkNotLeftOut(claims: Claims, path: string): void {
  const isReferenced = memberOf(claims._claim_names, path) !== undefined || (path === "groups" && claims.hasgroups === true);
  if (!isReferenced) return;
  const problem = `the provider has left the claim ${path} out of the token, as it does for a user who has too many`;
  throw refusal(`${problem}; set it up to send only those that are assigned to this application, or name another claim in --oidc-roles`);
}
