import { expect, test } from "bun:test";
import { readRoles } from "../../../../src/services/auth/oidc/role-claim.ts";

test("of an object of flags, only those that are true are roles", () => {
  expect(readRoles({ roles: { support: true, admin: false } }, "roles")).toEqual(["support"]);
});
