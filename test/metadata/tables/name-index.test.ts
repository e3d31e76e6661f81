import { expect, test } from "bun:test";
import { NameIndex, sortKeyOf } from "../../../src/metadata/tables/name-index.ts";

const names = [
  "",
  "a",
  "a/b",
  "a/b/c",
  "ab",
  "b",
  "é",
  "\u{7ff}",
  "\u{800}",
  "\u{d7ff}",
  "\u{e000}",
  "\u{ffff}",
  "\u{10000}",
  "\u{10ffff}",
  "x\u{ffff}",
  "x\u{10000}",
];

function compareKeys(left: string, right: string): number {
  return sortKeyOf(left) < sortKeyOf(right) ? -1 : sortKeyOf(left) > sortKeyOf(right) ? 1 : 0;
}

test("sort keys compare in the UTF-8 byte order of the names", () => {
  for (const left of names) {
    for (const right of names) {
      expect(compareKeys(left, right)).toBe(Buffer.compare(Buffer.from(left), Buffer.from(right)));
    }
  }
});

test("a prefix listing returns every matching name in byte order, starting after `after`", () => {
  const index = new NameIndex();
  names.forEach((name, id) => {
    index.add(name, id);
  });
  const list = (prefix: string, after: string | null) => [...index.idsFrom(prefix, after)].map((id) => names[id] ?? "");
  const sorted = names.toSorted((left, right) => Buffer.compare(Buffer.from(left), Buffer.from(right)));
  for (const prefix of ["", "a", "a/", "x", "zz", "\u{10000}"]) {
    for (const after of [null, "", "a", "a/b", "a/bb", "zzz", "\u{ffff}"]) {
      const expected = sorted.filter((name) => name.startsWith(prefix) && (after === null || compareKeys(name, after) > 0));
      expect(list(prefix, after)).toEqual(expected);
    }
  }
});

test("a removed name is no longer listed", () => {
  const index = new NameIndex();
  index.add("a", 1);
  index.remove("a");
  expect([...index.idsFrom("", null)]).toEqual([]);
  expect(index.get("a")).toBeNull();
});

test("bulk-loaded names behave like added ones, including after later adds and removes", () => {
  const [loaded, added] = [new NameIndex(), new NameIndex()];
  names.forEach((name, id) => {
    loaded.load(name, id);
    added.add(name, id);
  });
  loaded.loaded();
  const listsOf = (index: NameIndex) => ["", "a", "x"].map((prefix) => [...index.idsFrom(prefix, null)]);
  expect(listsOf(loaded)).toEqual(listsOf(added));
  for (const index of [loaded, added]) {
    index.add("ax", 100);
    index.remove("a/b");
  }
  expect(listsOf(loaded)).toEqual(listsOf(added));
  expect(loaded.get("a/b")).toBeNull();
  expect(loaded.get("ax")).toBe(100);
});
