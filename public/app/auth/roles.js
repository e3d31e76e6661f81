/** The roles of `src/domain/auth/roles.ts`, to issue a token and to name the role of one. A test keeps the two alike. */
import { ABILITIES, hasAbility, VIEW_OPERATIONS } from "./scope.js";

const NONE = { read: false, write: false };
const READ = { read: true, write: false };
const ALL = { read: true, write: true };

export const ROLES = {
  viewer: {
    label: "Viewer",
    hint: "Looks at every page but the tokens, and changes nothing.",
    scope: { groups: { stream: NONE, tokens: NONE, admin: READ }, ops: VIEW_OPERATIONS, tokens: [] },
  },
  operator: {
    label: "Operator",
    hint: "Also acts on jobs, changes settings, purges and trims. Deletes no stream or queue, erases no keys, and manages no tokens.",
    scope: { groups: { stream: READ, tokens: NONE, admin: READ }, ops: ["create", "append", "trim"], tokens: [] },
  },
  admin: {
    label: "Admin",
    hint: "Does everything. If it covers only some streams, it manages neither tokens nor nodes.",
    scope: { groups: { stream: ALL, tokens: ALL, admin: ALL }, ops: [], tokens: [{ prefix: "" }] },
    narrowedScope: { groups: { stream: ALL, tokens: NONE, admin: READ }, ops: ["transfer_stream"], tokens: [] },
  },
};

export function scopeOfRole(role, { isNarrowed }) {
  const { scope, narrowedScope = scope } = ROLES[role];
  return isNarrowed ? narrowedScope : scope;
}

export function isNarrowed(streams) {
  return !streams.some(({ prefix }) => prefix === "" || prefix === "/");
}

/** A token does not store its role, so this returns the label of the role that has exactly its permissions, or null. */
export function roleLabelOf(scope) {
  if (scope.streams.some(({ ops }) => ops !== undefined)) return null;
  const summaryOf = (each) => JSON.stringify([ABILITIES.map((ability) => hasAbility(each, ability)), each.ops.toSorted(), each.tokens]);
  const isMatch = (role) => summaryOf(scopeOfRole(role, { isNarrowed: isNarrowed(scope.streams) })) === summaryOf(scope);
  return ROLES[Object.keys(ROLES).find(isMatch)]?.label ?? null;
}
