import { expect, test } from "bun:test";
import { Type as t } from "@sinclair/typebox";
import { parseNameSegment, readQuery } from "../../../../../src/api/http/routes/framework/parameters.ts";
import { openExchange } from "../../../../../src/api/http/server/exchange.ts";

test.each([".", "..", "%2e", "%2E%2e"])("a group cannot be named %s, which clients remove from a URL", (raw) => {
  expect(() => parseNameSegment("group name", raw, 255)).toThrow("choose another name");
});

test("a group's name can contain dots and slashes", () => {
  expect(["...", "..%2Fa"].map((raw) => parseNameSegment("group name", raw, 255))).toEqual(["...", "../a"]);
});

const QUERY = {
  count: { description: "", schema: t.Integer({ minimum: 1, maximum: 9 }), required: true },
  name: { description: "", schema: t.Array(t.String()) },
  mode: { description: "", schema: t.Literal("fast") },
};
const read = (query: string) => readQuery(QUERY, openExchange(new Request(`http://localhost/?${query}`), null));

test("a query has numbers and repeated parameters, and undeclared parameters are ignored", () => {
  expect(read("count=3&name=a&name=%2Fb&other=1")).toEqual({ count: 3, name: ["a", "/b"] });
});

test.each([
  ["", 'parameter count must be a whole number from 1 to 9; it is ""'],
  ["count=1e0", 'parameter count must be a whole number from 1 to 9; it is "1e0"'],
  ["count=1&mode=slow", 'parameter mode must be "fast"; it is "slow"'],
])("the query %j is rejected", (query, message) => {
  expect(() => read(query)).toThrow(message);
});
