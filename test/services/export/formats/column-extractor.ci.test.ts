/** Compares the extractor, which has its own parser and shortcuts, with `JSON.parse` and the general conversions. */

import { expect, test } from "bun:test";
import { COLUMN_KINDS, parseColumnType } from "../../../../src/domain/typed-column.ts";
import { visitMembers } from "../../../../src/lib/encoding/json-text.ts";
import { ColumnExtractor } from "../../../../src/services/export/formats/column-extractor.ts";
import { converterOf } from "../../../../src/services/values/column-values.ts";
import { jsonOf } from "../../../../src/services/values/json-body.ts";
import { extractColumns } from "../../../support/extracted-columns.ts";
import { SeededRandom } from "../../../support/seeded-random.ts";

const BODY_COUNT = 10_000;
const TYPES = COLUMN_KINDS.flatMap((kind) => parseColumnType(kind) ?? []);
const COLUMNS = ["a", "ab", "a.é"]
  .flatMap((path) => TYPES.map((type) => ({ name: "", path, type })))
  .map((column, id) => ({ ...column, id }));
const NAMES = ['"a"', '"a"', '"ab"', '"é"', '"a.é"', '"\\u0061"', '"b"', '""'];
const VALUES = [
  ...["0", "-0", "-17", "999999999999999", "9007199254740993", "1.50", "-2.5E+3", "1e2", "true", "false", "null", "NaN", "[]", "{}"],
  ...["315532800", "1896091200", "9999999999", "1896091200123", "9007199254741", "315532800000001", "1896091200123456789"],
  ...['""', '"true"', '"12"', '"é\u{1f600}"', '"\\"\\\\\\/\\n\\u00e9"', '"\\ud83d"', '"1969-12-31T23:59:59.5Z"'],
  ...['"2028-02-29T23:59:59Z"', '"2030-02-28T00:00:00.1-09:30"', '"2030-12-31T12:00:00.123456789+13:00"', '"2000-04-30T10:20:30.123Z"'],
  ...['"1999-12-31 23:59:59+01"', '"2030-01-31 12:00:00.25-0530"', '"2030-01-31T12:00:00"', '"2030-01-31"'],
];
const EDITS = [...'0123459012"\\{}[],:.-+eEuZn \t\n\0\u00a0', "", "", ""];

function jsonFrom(random: SeededRandom, depth: number): string {
  const some = (make: () => string): string => Array.from({ length: 1 + random.below(2) }, make).join(random.pick([",", " ,\r\n"]));
  const kind = depth === 0 ? 0 : depth > 2 ? 2 : random.below(6);
  if (kind === 0) return `{${some(() => `${random.pick(NAMES)}${random.pick([":", "\t: "])}${jsonFrom(random, depth + 1)}`)}}`;
  return kind === 1 ? `[${some(() => jsonFrom(random, depth + 1))}]` : random.pick(VALUES);
}

/** Adds the fields of an object, and those of the objects in it. Returns false for any other value. */
function addFields(fields: Map<string, string>, text: string, prefix: string): boolean {
  return visitMembers(text, (name, start, end) => {
    fields.set(prefix + name, text.slice(start, end));
    addFields(fields, text.slice(start, end), `${prefix}${name}.`);
  });
}

/** Returns the values, and then the ids of the columns that the body does not fit. */
function expectedOf(body: Uint8Array): unknown[] {
  const [text, fields] = [jsonOf(body), new Map<string, string>()];
  const isObject = text !== null && addFields(fields, text, "");
  const jsons = COLUMNS.map(({ path }) => fields.get(path) ?? "null");
  const values = COLUMNS.map(({ id, type }) => (jsons[id] === "null" ? null : converterOf(type)(jsons[id] ?? "")));
  const hasContent = (json = "null"): boolean => !/^(?:null|" *")$/.test(json);
  const isCutOff = (path: string): boolean =>
    path === "a.é" && !fields.has(path) && fields.get("a")?.[0] !== "{" && hasContent(fields.get("a"));
  return [
    values,
    COLUMNS.flatMap(({ id, path }) => (!isObject || isCutOff(path) || (hasContent(jsons[id]) && values[id] === null) ? [id] : [])),
  ];
}

function check(text: string): void {
  const body = Buffer.from(text);
  const extractor = new ColumnExtractor(COLUMNS);
  const values = extractColumns(extractor, [{ body }]).flat();
  expect([text, values, extractor.misfits.map(({ columnId }) => columnId)]).toEqual<unknown>([text, ...expectedOf(body)]);
}

test("random bodies, whole or with one character changed, give the same values and misfits", () => {
  const random = new SeededRandom(1);
  for (let count = 0; count < BODY_COUNT; count++) {
    const text = jsonFrom(random, 0);
    const at = random.below(text.length + 1);
    check(count % 4 === 0 ? text : text.slice(0, at) + random.pick(EDITS) + text.slice(at + random.below(2)));
  }
}, 120_000);

test("so do the days around the end of each month", () => {
  for (const year of [2000, 2027, 2028, 2100])
    for (let month = 0; month <= 13; month++)
      for (const day of ["00", "28", "29", "30", "31", "32"]) check(`{"a":"${year}-${String(month).padStart(2, "0")}-${day}T00:00:00Z"}`);
});

test.each([99, 100, 100_000])("so does a body with %d levels inside it", (depth) => {
  check(`{"ab":1,"b":${"[".repeat(depth)}${"]".repeat(depth)}}`);
  check(`{"ab":1,"b":${'{"b":'.repeat(depth)}1${"}".repeat(depth)}}`);
});
