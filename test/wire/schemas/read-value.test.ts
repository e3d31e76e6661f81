import { expect, test } from "bun:test";
import { Type as t } from "@sinclair/typebox";
import { Nullable, OneOf } from "../../../src/wire/schemas/parts.ts";
import { Expecting, Omissible, readValue } from "../../../src/wire/schemas/read-value.ts";

const Name = Expecting("a name of at most 2 bytes", t.String(), (value) => typeof value === "string" && Buffer.byteLength(value) <= 2);
const Job = t.Object(
  {
    count: t.Integer({ minimum: 0 }),
    name: Omissible(Name),
    mode: t.Optional(OneOf(["fast", "safe"], "")),
    ids: t.Optional(Nullable(t.Array(t.Integer({ minimum: 1, maximum: 5 }), { minItems: 1 }), "")),
    flags: t.Optional(t.Record(t.String(), t.Object({ isOn: t.Boolean() }))),
  },
  { additionalProperties: false },
);

test("a valid value is returned as it is", () => {
  const job = { count: 0, name: null, ids: null, flags: { a: { isOn: true, unlisted: 1 } } };
  expect(readValue(Job, job, "the body")).toBe(job);
});

test.each([
  [{ count: undefined, name: 1 }, "count must be a whole number from 0 to 2^53-1; it is missing"],
  [{ count: 2 ** 53 }, "count must be a whole number from 0 to 2^53-1; it is 9007199254740992"],
  [{ name: "éé" }, 'name must be a name of at most 2 bytes; it is the string "éé"'],
  [{ mode: null }, "mode must be one of fast, safe; it is null"],
  [{ ids: [] }, "ids must be a list of 1 or more items; it is an empty list"],
  [{ ids: [1, 6] }, "each item of ids must be a whole number from 1 to 5; it is 6"],
  [{ flags: { a: [] } }, '"a" in flags must be an object; it is an empty list'],
  [{ flags: { a: { isOn: 1 } } }, "isOn must be true or false; it is 1"],
  [{ size: 1 }, 'the body has the unknown member "size"; it can have count, name, mode, ids, flags'],
])("%j is rejected with the first bad field and its value", (fields, message) => {
  expect(() => readValue(Job, { count: 1, ...fields }, "the body")).toThrow(message);
});

test("rules do not appear in a schema's JSON", () => {
  expect(JSON.stringify(Omissible(Name))).toBe('{"anyOf":[{"type":"string"},{"type":"null"}]}');
});
