import { expect, test } from "bun:test";
import { join } from "node:path";

const { parseFieldFilter } = await import(join(import.meta.dir, "../../public/app/field-filter.js"));

const BODY =
  '{"id":9007199254740993,"total":12.5,"paid":true,"note":null,"a b":"x","user":{"city":"Lyon"},"items":[{"n":1},{"n":7}],"tags":["a"]}';

test.each([
  [".user.city = Lyon", true],
  ['.user.city=="Lyon"', true],
  [".user.city = lyon", false],
  [".user.city ~ YO", true],
  [".user.city != Oslo", true],
  [".missing != Oslo", false],
  [".total > 9", true],
  [".total = 12.50", true],
  [".total < abc", false],
  [".id = 9007199254740993", true],
  [".id = 9007199254740992", false],
  [".paid = true", true],
  [".note = null", true],
  ['."a b" = x', true],
  [".items.n = 7", true],
  [".items[0].n = 7", false],
  [".items.n != 7", false],
  [".tags = a", true],
  [".constructor.name = Object", false],
])("%s is %p", (expression, expected) => {
  expect(parseFieldFilter(expression)(BODY)).toBe(expected);
});

test("other text is no expression, and a body that is not JSON matches none", () => {
  expect([".com", "a = b", ""].map(parseFieldFilter)).toEqual([null, null, null]);
  expect(["{", null, undefined].map(parseFieldFilter(".a != 1"))).toEqual([false, false, false]);
});
