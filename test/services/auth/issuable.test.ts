/** What a token may pass on, and which role it has. */
import { expect, test } from "bun:test";
import { ROLES, roleOf, scopeOfRoleOn } from "../../../src/domain/auth/roles.ts";
import { OPERATION_GROUPS, ROOT_SCOPE, type ScopeInput } from "../../../src/domain/auth/scope.ts";
import { issuableOf } from "../../../src/services/auth/issuable.ts";
import { completeScope } from "../../../src/services/auth/scope-input.ts";

const SHOP = [{ prefix: "/shop/" }];
const scopeOf = (input: ScopeInput) => completeScope("a", { audiences: ["admin"], ...input }, 0);

test("the root may pass on every flag and role", () => {
  const { groups, roles } = issuableOf(ROOT_SCOPE);
  expect([groups.length, roles]).toEqual([6, [...ROLES]]);
});

test("an operator may pass on its own role and a viewer's, but no flag of which it has only some operations", () => {
  const { groups, roles, ops } = issuableOf(scopeOf({ streams: SHOP, ...scopeOfRoleOn("operator", SHOP) }));
  expect({ groups, roles }).toEqual({ groups: ["stream.read", "admin.read"], roles: ["viewer", "operator"] });
  expect([ops.includes("trim"), ops.includes("delete")]).toEqual([true, false]);
});

test("a flag needs all its operations on the same streams", () => {
  const streams = [
    { prefix: "/a/", ops: [...OPERATION_GROUPS.stream.read, "create", "append"] },
    { prefix: "/b/", ops: ["trim", "close", "delete"] },
  ] as const;
  expect(issuableOf(scopeOf({ streams })).groups).toEqual(["stream.read"]);
});

test.each([...ROLES])("the role %s is recognized, on all streams and on some, unless an operation is added", (role) => {
  for (const streams of [ROOT_SCOPE.streams, SHOP]) {
    const scope = scopeOf({ streams, ...scopeOfRoleOn(role, streams) });
    expect([roleOf(scope), roleOf({ ...scope, ops: [...scope.ops, "list_tokens"] })]).toEqual([role, null]);
  }
});
