import { expect, test } from "bun:test";
import { BodyLayouts } from "../../../src/services/search/body-layouts.ts";

/** Returns layouts that have learned the sample, in which the wanted value starts with `wanted`. */
function learned(sample: string, wanted: string, hasIndexes = false): BodyLayouts {
  const layouts = new BodyLayouts(hasIndexes);
  for (let count = 0; count < 2; count++) layouts.learn(sample, () => [[sample.indexOf(wanted)]]);
  return layouts;
}

function valuesOf(layouts: BodyLayouts, body: string) {
  const match = layouts.match(body);
  return match?.groups.flat().map((group) => match.captures[group]);
}

test("a layout captures the wanted value of a body with other values", () => {
  const layouts = learned('{"a":"x","b":{"c":7}}', "7");
  expect(valuesOf(layouts, '{"a":null,"b":{"c":"\\u0063\\""}}\n')).toEqual(['"\\u0063\\""']);
  expect(valuesOf(layouts, '{"a":-1.5E+3,"b":{"c":4.711e3}}')).toEqual(["4.711e3"]);
});

test.each(['{"a":1,"b":{"d":7}}', '{"a":1,"b":{"c":[7]}}', '{"a":01,"b":{"c":7}}', '{"a":"\n","b":{"c":7}}', '{"a":1,"b":{"c":7}}}'])(
  "%j is left to the finder",
  (body) => expect(learned('{"a":"x","b":{"c":7}}', "7").match(body)).toBeNull(),
);

test("an array may have any length, unless it has a wanted value or a path has an index", () => {
  const sample = '{"a": [1, 2], "b": 7}';
  const longer = '{"a": [1, 2, 3], "b": 8}';
  expect(valuesOf(learned(sample, "7"), longer)).toEqual(["8"]);
  expect(learned(sample, "2").match(longer)).toBeNull();
  expect(learned(sample, "7", true).match(longer)).toBeNull();
});

test.each([
  ["deep arrays", `{"b":7,"a":${"[".repeat(200)}1${"]".repeat(200)}}`],
  ["many fields", `{"b":7${',"a":1'.repeat(1000)}}`],
  ["a long text", `{"b":7,"a":"${"x".repeat(20_000)}"}`],
])("a body with %s gets no layout", (_, sample) => expect(learned(sample, "7").match(sample)).toBeNull());

test("layouts are given up if most bodies match none", () => {
  const layouts = learned('{"a":7}', "7");
  for (let count = 0; count < 1000; count++) layouts.match(`{"${count}":7}`);
  expect(layouts.match('{"a":7}')).toBeNull();
  expect(layouts.needsSample).toBe(false);
});

test.each([
  ["are given up if long bodies match only the last of many", 8, false],
  ["are kept if long bodies match the second", 2, true],
])("layouts %s", (_, layoutCount, isKept) => {
  const layouts = new BodyLayouts(false);
  for (let count = 0; count < 2 * layoutCount; count++) layouts.learn(`{"a":[1],"k${(count % layoutCount) + 1}":7}`, () => []);
  const body = `{"a":[${"1,".repeat(1000)}1],"k${layoutCount}":7}`;
  expect(layouts.match(body)).not.toBeNull();
  for (let count = 0; count < 100; count++) layouts.match(body);
  expect(layouts.match(body) !== null).toBe(isKept);
});
