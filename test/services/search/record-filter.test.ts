import { expect, test } from "bun:test";
import { runInline } from "../../../src/lib/async/work-queue.ts";
import { STEP_BYTES } from "../../../src/services/search/byte-search.ts";
import { compileFilter, type FilterResult, type FilterTerms } from "../../../src/services/search/record-filter.ts";

function matches(terms: Partial<FilterTerms>, body: string | null = null): boolean {
  return resultOf(terms, body) === "match";
}

function resultOf(terms: Partial<FilterTerms>, body: string | null): FilterResult {
  const record = { key: Buffer.from("Key-1"), headers: [{ name: "trace", value: Buffer.from("a=b") }] };
  return runInline(compileFilter({ header: [], where: [], ...terms })({ ...record, body: body === null ? null : Buffer.from(body) }));
}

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
  expect(matches({ where: [expression] }, BODY)).toBe(expected);
});

test("other text is no condition, and a body that is not JSON matches none", () => {
  for (const term of [".com", "a = b", "", '.a = "b']) expect(() => matches({ where: [term] })).toThrow("invalid condition");
  const bodies = ["{", null, "[".repeat(50_000) + "]".repeat(50_000), " ".repeat(2 ** 21)];
  expect(bodies.map((body) => resultOf({ where: [".a != 1"] }, body))).toEqual(["not_json", "mismatch", "too_large", "too_large"]);
});

test("a body with a schema registry's frame is unreadable, unless it has the text or another key", () => {
  const body = "\0\0\0\0\x07\x06tea";
  const searches = [{ where: [".item = tea"] }, { text: "item" }, { text: "tea" }, { key: "other", where: [".item = tea"] }];
  expect(searches.map((terms) => resultOf(terms, body))).toEqual(["framed", "framed", "match", "mismatch"]);
});

test("a key and a header must be equal", () => {
  expect(["Key-1", "key-1", "Key", ""].map((key) => matches({ key }))).toEqual([true, false, false, false]);
  expect(["trace", "trace=a=b", "trace=", "span"].map((term) => matches({ header: [term] }))).toEqual([true, true, false, false]);
});

test("text is literal, and is found in any part, case and step", () => {
  expect(["KEY-", "A=B", "trac", ".*"].map((text) => matches({ text }))).toEqual([true, true, true, false]);
  for (const body of ['"Z\\u00fcrich"', `${"x".repeat(STEP_BYTES - 2)}ZÜRICH`]) expect(matches({ text: "zürich" }, body)).toBe(true);
});

test("text is found however a JSON encoder has escaped it", () => {
  const body = String.raw`["\u00c9vry", "https:\/\/example.com\/a", "R\u0026D", "a \"b\""]`;
  const texts = ["évry", "example.com/a", "r&d", 'a "b"', "\\u0026"];
  expect(texts.filter((text) => matches({ text }, body))).toEqual(texts);
});

test.each([
  [".price > 100", false],
  [".price < 100", true],
  [".price >= 99.5", true],
  ['.price > "100"', true],
  [".id > 9007199254740992", true],
  [".code = 7", true],
  ['.code = "7"', false],
  [".day > 2025", true],
])("with numbers in strings, %s is %p", (term, expected) => {
  expect(matches({ where: [term] }, '{"price":"99.50","id":"9007199254740993","code":"007","day":"2026-01-31"}')).toBe(expected);
});

test("the syntax of other languages is refused, rather than matching nothing", () => {
  for (const term of [".a = 1 and b = 2", ".a>1||.b<2", ".a = 1 OR .a = 2", ".a === 1", ".a <> 1", ".a =~ x", ".a = 'x'"])
    expect(() => matches({ where: [term] })).toThrow("invalid condition");
  expect(matches({ where: [".a = salt and pepper", '.b = "<p>"'] }, '{"a":"salt and pepper","b":"<p>"}')).toBe(true);
});
