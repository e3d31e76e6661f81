/** How the dashboard reads and shows a token's scope. */

import { expect, test } from "bun:test";
import { join } from "node:path";
import { toTextMatchers } from "../../src/domain/auth/matcher.ts";
import { ROLES } from "../../src/domain/auth/roles.ts";
import { AUDIENCES, OPERATION_GROUPS, ROOT_SCOPE } from "../../src/domain/auth/scope.ts";

const { ABILITIES, AUDIENCE_LABELS, describeAbilities, parseMatchers, parseTextMatchers, ...dashboard } = await import(
  join(import.meta.dir, "../../public/app/auth/scope.js")
);

test("the form offers the server's operations and audiences", () => {
  const groups: Record<string, object> = {};
  for (const { group, kind, ops } of ABILITIES) groups[group] = { ...groups[group], [kind]: ops };
  expect(groups).toEqual(OPERATION_GROUPS);
  expect(Object.keys(AUDIENCE_LABELS).sort()).toEqual([...AUDIENCES].sort());
});

test("a name is a prefix only if it ends with a star or a slash, and is not quoted", () => {
  const matchers = [{ prefix: "" }, { prefix: "/chat/" }, { exact: "/a*b" }, { exact: "/dir/" }];
  expect(parseMatchers('*\n chat/* \n\n"/a*b"\r\n"/dir/"', "/")).toEqual(matchers);
  expect(parseMatchers("/crm/, shop/*,/one", "/")).toEqual([{ prefix: "/crm/" }, { prefix: "/shop/" }, { exact: "/one" }]);
  for (const text of ["/crm/ /shop/", "/crm/;/shop/"]) expect(() => parseMatchers(text, "/")).toThrow("looks like several names");
  expect(() => parseMatchers("/crm/* /shop/*", "/")).toThrow('"/crm/* /shop/*" has a * before its end');
  expect(parseMatchers("/mail-*", "/")).toEqual([{ startsWith: "/mail-" }]);
  expect(parseTextMatchers("svc/*\nci-*")).toEqual([{ prefix: "svc/" }, { prefix: "ci-" }]);
});

test("a prefix covers what it does on the server", () => {
  const matchers = [{ prefix: "" }, { prefix: "/a/" }, { prefix: "/users/1" }, { prefix: "/b-" }, { startsWith: "/c" }, { exact: "/d" }];
  expect(dashboard.toTextMatchers(matchers)).toEqual(toTextMatchers(matchers));
});

test("an operation is listed unless its group is", () => {
  expect(describeAbilities({ streams: [], groups: { stream: { read: true } }, ops: ["head", "append"] })).toEqual([
    "Read streams",
    "append",
  ]);
  expect(describeAbilities(ROOT_SCOPE)).toEqual(["Everything"]);
});

test("the form's roles are the server's", async () => {
  const form = await import(join(import.meta.dir, "../../public/app/auth/roles.js"));
  expect(Object.keys(form.ROLES)).toEqual([...ROLES]);
});
