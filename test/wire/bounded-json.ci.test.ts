import { expect, test } from "bun:test";
import { JSON_DEPTH_MAX, JSON_VALUES_MAX } from "../../src/domain/limits.ts";
import { findJsonExcess, tryParseBoundedJson } from "../../src/wire/bounded-json.ts";

test.each(["0", '"a"', "{}", "[ ]", "null"])("each %s counts as a value, as does the list or object around them", (value) => {
  const list = (count: number) => `[${Array(count).fill(value)}]`;
  const object = (count: number) => `{${Array(count).fill(`"a" : ${value}`)}}`;
  for (const textOf of [list, object]) {
    expect(findJsonExcess(textOf(JSON_VALUES_MAX - 1))).toBeNull();
    expect(findJsonExcess(textOf(JSON_VALUES_MAX))).toBe("has more than 250000 JSON values; send fewer at a time");
  }
});

test.each([
  ["[", "]"],
  ['{"a":', "}"],
])("nesting with %s is limited", (opening, closing) => {
  const nested = (depth: number) => `${opening.repeat(depth)}0${closing.repeat(depth)}`;
  expect(tryParseBoundedJson(nested(JSON_DEPTH_MAX))).toBeObject();
  expect(tryParseBoundedJson(nested(JSON_DEPTH_MAX + 1))).toBeUndefined();
  expect(findJsonExcess(opening.repeat(JSON_DEPTH_MAX + 1))).toStartWith("is nested more than 1000 levels deep");
});

test("brackets and commas in a string do not count", () => {
  const text = '\\"[{,'.repeat(JSON_VALUES_MAX);
  expect(tryParseBoundedJson(JSON.stringify([text]))).toEqual([text]);
});
