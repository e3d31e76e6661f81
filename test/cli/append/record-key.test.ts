import { expect, test } from "bun:test";
import { keyOfValue } from "../../../src/cli/append/record-key.ts";

const keyOf = (json: string, field: string) => keyOfValue(json, field, { firstLine: 3, lastLine: 3 });

test.each([
  ['{"id":"caf\\u00e9"}', "id", "café"],
  ['{"id":""}', "id", ""],
  ['{"id":false}', "id", "false"],
  ['{"note":"a \\"1\\" \\\\","id":9007199254740993}', "id", "9007199254740993"],
  ['{"id":70.00}', "id", "70"],
  ['{"id":"7.0"}', "id", "7.0"],
  ['{"id":-1.50e+3}', "id", "-1.50e+3"],
  ['{"user":{"id":7}}', "user.id", "7"],
  ['{"user":{"id":7}}', ".user.id", "7"],
  ['{"user":{"id":7},"user.id":8}', "user.id", "8"],
  ['{"resource":{"service.name":"web"}}', "resource.service.name", "web"],
])("in %s, field %s gives the key %p", (json, field, key) => {
  expect(keyOf(json, field)).toBe(key);
});

test.each([
  ['{"ID":1,"total":2}', "id", 'line 3 has no field "id" (its fields: "ID", "total")'],
  ["{}", "constructor", 'line 3 has no field "constructor" (its fields: none)'],
  ['{"id":null}', "id", 'line 3 has null in field "id"'],
  ['{"id":{}}', "id", 'line 3 has an object in field "id"'],
  ['{"id":"\\ud800"}', "id", "line 3 has an unpaired surrogate"],
  ['[{"id":1}]', "length", "line 3 is an array"],
  ['"text"', "length", "line 3 is not a JSON object"],
])("in %s, field %s is rejected", (json, field, message) => {
  expect(() => keyOf(json, field)).toThrow(message);
});
