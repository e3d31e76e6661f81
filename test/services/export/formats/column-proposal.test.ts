/** Proposals for blanks, versions of a schema and change events, and the review of columns that exist. */
import { describe, expect, test } from "bun:test";
import { ColumnExtractor } from "../../../../src/services/export/formats/column-extractor.ts";
import { formatColumns, readColumns } from "../../../../src/services/export/formats/column-list.ts";
import { proposeColumns } from "../../../../src/services/export/formats/column-proposal.ts";
import { reviewColumns } from "../../../../src/services/export/formats/column-review.ts";
import { extractColumns } from "../../../support/extracted-columns.ts";

const bodiesOf = (values: readonly string[]) => values.map((value) => Buffer.from(`{"a":{"ts":${value}}}`));
const columnsOf = (types: readonly string[]) => types.flatMap((type) => readColumns(`a.ts:${type}`));

test.each([
  ["timestamp", '"2030-01-31T12:00:00Z"'],
  ["timestamp", "1900000000"],
  ["timestamp_ntz", '"2030-01-31 12:00:00"'],
  ["date", '"2030-01-31"'],
  ["decimal(29,9)", "7"],
  ["double", "9.5"],
  ["decimal(38,9)", "99999999999999.99"],
  ["double", "19.989999999999998"],
  ["boolean", "true"],
  ["boolean", '"FALSE"'],
])("a blank leaves the type %s of %s, and is null without being a misfit", (type, value) => {
  const bodies = bodiesOf([value, '""', '"  "']);
  const { columns } = proposeColumns(bodies, []);
  expect(formatColumns(columns)).toBe(`a.ts:${type}`);
  expect(proposeColumns(bodies, [], columnsOf([type])).columns).toEqual(columns);
  const extractor = new ColumnExtractor(columns.map((column) => ({ ...column, id: 101 })));
  expect(
    extractColumns(
      extractor,
      bodies.map((body) => ({ body })),
    ).flat(),
  ).toEqual([expect.anything(), null, null]);
  expect(extractor.misfits).toEqual([]);
});

test("a field with only blanks is a string, which keeps them", () => {
  const bodies = bodiesOf(['""', '" "']);
  const extractor = new ColumnExtractor(proposeColumns(bodies, []).columns.map((column) => ({ ...column, id: 101 })));
  expect(
    extractColumns(
      extractor,
      bodies.map((body) => ({ body })),
    ),
  ).toEqual([["", " "]]);
});

test.each([
  ["decimal(12,2)", ["decimal(12,2)", "decimal(6,2)"]],
  ["decimal(8,4)", ["decimal(6,2)", "decimal(6,4)"]],
  ["double", ["double", "long"]],
])("a new column gets %s, which holds the versions %j of its schema", (type, declared) => {
  expect(formatColumns(proposeColumns(bodiesOf(["1"]), [], columnsOf(declared)).columns)).toBe(`a.ts:${type}`);
});

test.each([
  ["string", ["string", "long"], ['"007"', "7"]],
  ["string", ["string", "decimal(6,2)"], ['"1.10"', "1.1"]],
  ["string", ["string", "boolean"], ['"TRUE"', "true"]],
  ["string", ["long", "timestamp"], ["1500000000", '"2030-01-31T12:00:00Z"']],
  ["string", ["string", "timestamp"], ['"2030-01-31T13:00:00+01:00"', '"2030-01-31T12:00:00Z"']],
  ["json", ["json", "long"], ["[1]", "7"]],
  ["decimal(20,2)", ["decimal(20,2)", "double"], ["1.5", "2.5"]],
  // A body without a schema can be among the others.
  ["string", ["long"], ['"007"', "7"]],
  ["string", ["timestamp"], ["2026033103", '"2030-01-31T12:00:00Z"']],
])("a new column gets %s for the schemas %j with %j, in either order", (type, declared, values) => {
  for (const types of [declared, declared.toReversed()]) {
    expect(formatColumns(proposeColumns(bodiesOf(values), [], columnsOf(types)).columns)).toBe(`a.ts:${type}`);
  }
});

test("a path that one body has twice is named, unlike one that bodies spell in two ways", () => {
  const repeatedIn = (...bodies: string[]) =>
    proposeColumns(
      bodies.map((body) => Buffer.from(body)),
      [],
    ).omitted.repeatedPath;
  expect(repeatedIn('{"c":1}', '{"a.b":1,"a":{"b":2}}')).toEqual(["a.b"]);
  expect(repeatedIn('{"a":{"b":{"c":1},"b.c":2}}')).toEqual(["a.b.c"]);
  expect(repeatedIn('{"a.b":1}', '{"a":{"b":2}}')).toEqual([]);
});

describe("a Debezium envelope of a table with 60 columns", () => {
  const names = Array.from({ length: 60 }, (_, at) => `c${at}`);
  const rowOf = (filledCount: number) => Object.fromEntries(names.map((name, at) => [name, at < filledCount ? at : null]));
  const pathsOf = (prefix: string) => names.map((name) => prefix + name);
  const insert = { before: null, after: rowOf(5), source: { lsn: 1 }, op: "c" };
  const declared = [...pathsOf("before."), ...pathsOf("after.")].map((path) => ({ path, type: "long" as const }));

  test.each([
    ["inserts", [insert]],
    ["deletes", [{ ...insert, before: rowOf(60), after: null, op: "d" }]],
  ])("keeps the new row in a sample of %s, and names what it leaves out of the old one", (_, events) => {
    const bodies = events.map((event) => Buffer.from(JSON.stringify(event)));
    const { columns, omitted } = proposeColumns(bodies, [], declared);
    expect(columns.map(({ path }) => path)).toEqual(expect.arrayContaining([...pathsOf("after."), "op", "source.lsn", "before.c0"]));
    expect(omitted).toEqual({ overLimit: pathsOf("before.").slice(38), onlyNull: [], invalidPath: [], repeatedPath: [] });
  });

  test.each(["", "payload."])("as plain JSON at %p has a column for each field of the new row", (prefix) => {
    const event = { ...insert, after: rowOf(59) };
    const { columns, omitted } = proposeColumns([Buffer.from(JSON.stringify(prefix === "" ? event : { payload: event }))], []);
    expect(columns.map(({ path }) => path)).toEqual([...pathsOf(`${prefix}after.`).slice(0, 59), `${prefix}source.lsn`, `${prefix}op`]);
    expect(omitted.onlyNull).toEqual([`${prefix}before`, `${prefix}after.c59`]);
  });
});

describe("a review", () => {
  const review = (type: string, values: readonly string[], declared: readonly string[] = []) =>
    reviewColumns(bodiesOf(values), columnsOf([type]), columnsOf(declared));

  test.each([
    ["long", ["1", "19.99", '""', "NaN"], [], "decimal(38,9)"],
    ["long", ["9007199254740993", "0.5"], [], "decimal(38,9)"],
    ["long", ["18446744073709551615"], [], "decimal(38,0)"],
    ["long", ["0.5"], ["decimal(6,2)"], "decimal(21,2)"],
    ["decimal(6,2)", ["1"], ["decimal(12,2)", "decimal(6,2)"], "decimal(12,2)"],
    ["decimal(6,2)", ["1"], ["decimal(6,4)"], "decimal(8,4)"],
    ["decimal(10,2)", ["0.30000000000000004"], [], "decimal(38,17)"],
    ["decimal(6,2)", ["0.125"], ["double"], "double"],
    ["decimal(6,2)", ["12345.6"], [], "decimal(38,2)"],
    ["decimal(6,2)", ["0.125"], [], "decimal(38,3)"],
  ] as const)("widens %s with %j and the schemas %j to %s", (type, values, declared, wider) => {
    expect(review(type, values, declared)).toMatchObject([{ kind: "narrow", type: wider, risk: null }]);
  });

  test.each([
    ["long", ["1e300"], [], "double", "above 2^53"],
    ["long", ["0.30000000000000004"], [], "double", "above 2^53"],
    ["long", ["3"], ["long", "double"], "double", "above 2^53"],
    ["decimal(38,9)", ["0.30000000000000004"], [], "decimal(38,17)", "more than 21 digits before the point"],
    ["decimal(38,0)", ["1.5"], ["decimal(38,18)"], "decimal(38,18)", "more than 20 digits before the point"],
    ["decimal(38,2)", ["0.0001"], ["decimal(38,4)"], "decimal(38,4)", "more than 34 digits before the point"],
    ["double", ["99999999999999.99"], [], "decimal(38,9)", "more than 29 digits before the point or 9 after it"],
  ] as const)("names the risk if %s with %j and the schemas %j needs %s", (type, values, declared, wider, risk) => {
    expect(review(type, values, declared)).toMatchObject([{ type: wider, risk: expect.stringContaining(risk) }]);
  });

  test.each([
    ["decimal(12,2)", ["19.99"], ["double"]],
    ["decimal(12,2)", ["1"], ["decimal(6,2)"]],
    ["long", ["1"], ["decimal(9,0)"]],
    ["long", ['"12"', "12.0"], ["string"]],
    ["double", ["1", '"NaN"'], ["long"]],
    ["timestamp", ['"2030-01-31T12:00:00.123456789Z"', "1900000000"], ["long"]],
    ["string", ["1", '"a"'], []],
    ["string", ['"007"'], []],
    ["string", ['"007"', "7"], ["string", "long"]],
    ["string", ['"1.5"', '"a"', '"b"'], []],
    ["string", ['"1"', '"2"', '"n.a."'], []],
    ["json", ['{"b":1}', "1"], []],
  ])("accepts %s with %j and the schemas %j", (type, values, declared) => {
    expect(review(type, values, declared)).toEqual([]);
  });

  test("names a string that holds a schema's decimals", () => {
    expect(review("string", ["9", "100"], ["decimal(38,2)"])).toMatchObject([{ kind: "numbersAsText", type: "decimal(38,2)" }]);
  });

  test.each([
    ["long", '"n/a"', "string"],
    ["long", '"1.5"', "decimal(38,9)"],
    ["double", "99999999999999.99", "decimal(38,9)"],
    ["boolean", "1", "string"],
    ["date", '"2030-01-31T12:00:00Z"', "string"],
    ["string", '{"b":1}', "json"],
  ] as const)("only names a %s that does not hold %s, with the remedy %s", (type, value, remedy) => {
    expect(review(type, [value, "null"])).toMatchObject([{ kind: "misfit", values: [value], type: remedy }]);
  });
});

test("the type of an event gets a column even if its fields are too many", () => {
  const body = JSON.stringify(Object.fromEntries(Array.from({ length: 500 }, (_, at) => [`f${at}`, at])));
  const { columns } = proposeColumns([Buffer.from(body)], [], [{ path: "@type", type: "string" }]);
  expect(columns[0]).toEqual({ name: "type", path: "@type", type: "string" });
});

test("whole numbers get a type that holds fractions, unless they are ids", () => {
  const body = Buffer.from('{"id":1,"userId":2,"order":{"id":3,"paid":4},"hash":18446744073709551616}');
  expect(proposeColumns([body], []).columns.map(({ type }) => type)).toEqual(["long", "long", "long", "decimal(29,9)", "string"]);
});

test("a field is not given the name that a standard column may need", () => {
  const { columns } = proposeColumns([Buffer.from('{"key":"a","pico_key":"b"}')], []);
  expect(columns.map(({ name }) => name)).toEqual(["key", "pico_key_2"]);
});

test.each([
  ["1799514569.7465184", "timestamp"],
  ["1799514569746.5183", "timestamp"],
  ["1799514569.746518412", "decimal(38,9)"],
  ["1799514569746518412", "decimal(29,9)"],
])("the time %s gets the type %s, because only the last digits of a double may be dropped", (value, type) => {
  expect(formatColumns(proposeColumns([Buffer.from(`{"date":${value}}`)], []).columns)).toBe(`date:${type}`);
});
