import { expect, test } from "bun:test";
import { join } from "node:path";

const { explainHeader, explainKey, readRange, readTerms } = await import(join(import.meta.dir, "../../public/app/search/terms.js"));

const NOW_MS = Date.parse("2030-01-31T12:00:00Z");
const termsOf = (typed: object) => readTerms({ text: "", key: "", header: "", ...typed });

test.each([
  ["src", "src"],
  ["src: web", "src=web"],
  ["src:web", "src=web"],
  ["src = web", "src=web"],
  ["url: https://example.com/?a=b", "url=https://example.com/?a=b"],
  ["at=12:30", "at=12:30"],
  ['"ce:type" = order', "ce:type=order"],
  ['src: "web "', "src=web "],
])("the header %p is searched as %p", (header, sent) => {
  expect(termsOf({ header }).header).toBe(sent);
});

test("a colon that may be part of a header's name is explained", () => {
  expect(explainHeader("ce:type=order")).toContain("the header ce with the value type=order");
  expect(["", "src: web", "src=a:b", '"a:b":c'].map(explainHeader)).toEqual([null, null, null, null]);
});

test("quotes that may be part of a key or a header's value are explained, and the remedy finds them", () => {
  expect(explainKey('"user-1"')).toEndWith('If the quotes are part of it, enter ""user-1"".');
  expect(explainHeader('src: "web"')).toEndWith('enter ""web"".');
  expect(termsOf({ key: '""user-1""', header: 'src: ""web""' })).toMatchObject({ key: '"user-1"', header: 'src="web"' });
  expect(["", "user-1", '"a "', '""user-1""'].map(explainKey)).toEqual([null, null, null, null]);
});

test("double quotes keep spaces, and make a condition plain text", () => {
  expect(termsOf({ key: '"a "', text: '".a = 1"' })).toEqual({ key: "a ", header: "", text: ".a = 1" });
  expect(termsOf({ text: '.a = "b"' })).toEqual({ key: "", header: "", where: '.a = "b"' });
});

test.each([
  [{ header: ": web" }, "has no name"],
  [{ header: '"a=b": c' }, "cannot match the header name a=b"],
  [{ key: '""' }, "nothing between its quotes"],
])("%p is an error", (typed, message) => {
  expect(() => termsOf(typed)).toThrow(message);
});

test.each([
  ["2030-01-02T00:00:00Z", "2030-01-01T00:00:00Z", "is after Until"],
  ["2030-01-01T00:00:01Z", "2030-01-01T00:00:00Z", "is after Until"],
  ["2030-02-01T00:00:00Z", "", "is in the future"],
  ["", "yesterday", '"yesterday" for Until, which is not a time'],
])("the range from %p to %p is an error", (since, until, message) => {
  expect(() => readRange({ since, until }, NOW_MS)).toThrow(message);
});

test("a range from a second until the same second has all of it", () => {
  const second = "2030-01-01T00:00:07.000Z";
  expect(readRange({ since: second, until: second }, NOW_MS)).toEqual({ since: second, until: "2030-01-01T00:00:08.000Z" });
});

test.each([".id in (a, b)", '."first name" NOT IN [a]', ".n between 1 and 5", "[0] in a, b"])(
  "the node reads %p as a condition",
  (text) => {
    expect(termsOf({ text })).toMatchObject({ where: text });
  },
);

test("a link's time may be Unix seconds, but no date whose order of day and month is unclear", () => {
  expect(readRange({ since: "", until: String(NOW_MS / 1000) }, NOW_MS).until).toBe("2030-01-31T12:00:01.000Z");
  expect(() => readRange({ since: "01/02/2027", until: "" }, NOW_MS)).toThrow("is not a time");
});

test("a link's times keep their milliseconds, and may be Unix milliseconds", () => {
  expect(readRange({ since: "2030-01-31T11:59:58.765Z", until: String(NOW_MS + 250) }, NOW_MS)).toEqual({
    since: "2030-01-31T11:59:58.765Z",
    until: "2030-01-31T12:00:00.251Z",
  });
});
