import { describe, expect, test } from "bun:test";
import { suggestCondition } from "../../../src/services/search/condition-parser.ts";
import { compileFilter, type FilterResult, type FilterTerms, pathsOf } from "../../../src/services/search/record-filter.ts";
import { plainRecord } from "../../engine/records/record-fixtures.ts";
import { matching, resultsOf } from "./filter-results.ts";

/** Checks a condition on `.a` against the JSON values that it must match, and those that it must not. */
function check(term: string, matches: readonly string[], others: readonly string[]): void {
  const bodyOf = (json: string): string => `{"a":${json}}`;
  expect(matching({ where: [term] }, [...matches, ...others].map(bodyOf))).toEqual(matches.map(bodyOf));
}

type Case = [term: string, matches: string[], others: string[]];

describe("a time", () => {
  test.each<Case>([
    [".a >= 2030-01-31T12:00:00Z", ['"2030-01-31T12:00:00.500Z"', '"2030-01-31 12:00:01+00"'], ['"2030-01-31T12:30:00+01:00"']],
    [".a < 2030-01-31T12:00:00Z", ['"2030-01-31T12:30:00+01:00"', "1896091199"], ['"2030-01-31T12:00:00.500Z"', "1896091200000", "7"]],
    [".a = 2030-01-31 13:00+01:00", ['"2030-01-31T12:00:00.000Z"', '"2030-01-31 12:00:00"'], ['"2030-01-31T13:00:00Z"']],
    [".a >= 2030-01-31", ['"2030-01-31"', '"2030-01-31T00:00:00Z"', '"2030-02-01 09:00 CET"'], ['"2030-01-30T23:59:59Z"', '"n/a"', "null"]],
    [".a < 2030-01-31", ['"2030-01-30"', '"0001-01-01T00:00:00Z"', '"2029-12"'], ['""', '"9999-12-31T23:59:59Z"']],
    [".a > 2030-01-31T12:00:00.000000100Z", ['"2030-01-31T12:00:00.0000002Z"', "1896091200000000101"], ['"2030-01-31T12:00:00Z"']],
    [".a >= 1896091200", ['"2030-01-31T12:00:00Z"'], ['"2030-01-31T11:59:59Z"']],
    [".a >= 2030-02", ['"2030-02-01T00:00:00Z"'], ['"2030-01-31T12:00:00Z"']],
    [".a < 2030-01", ["1700000000000", '"2029-12-31"'], ["1896091200000", '"2030-01"']],
    [".a = 2030-01", ['"2030-01"'], ['"2030-01-01"']],
    [
      ".a >= 2030",
      ['"2030/01/31"', '"9999-12-31"', '"20300131T120000Z"', '"2030-W05"', "1700000000000"],
      ['"2029/12/31"', '"n/a"', '"31.01.2030"'],
    ],
    [".a >= 2029-01-01", ['"2030/01/31"', '"20300131T120000Z"', '"2030-W05"', '"2030"', '"2029.01.01"'], ['"2028/12/31"', '"2028-W05"']],
    ['.a >= "2029-01-01"', ['"2030/01/31"', '"20300131T120000Z"'], ['"n/a"', '""']],
    [".a < 2030-02-01", ['"2030/1/31"', '"20300131T120000Z"', '"2030-01-31_backup"'], ['"2030-02-01_backup"', '"0000-00-00"']],
    [".a >= 20300131", ['"2030-01-31T08:00:00Z"', "20300131"], ['"2030-01-30"']],
    [".a >= 2030-01-31 9:00", ['"2030-01-31 12:30:00"'], ['"2030-01-31T08:00:00Z"']],
    [".a >= 2030-01-31T12", ['"2030-01-31 12:30:00"'], ['"2030-01-31T12:30:00+01:00"']],
    [".a >= 2030-1-1", ['"2030-01-31T08:00:00Z"', '"2030-1-5"'], ['"2029-12-31"']],
    [".a < 2030-01-31T01:00:00Z", ['"2030-01-31 01:30:00 CET"', '"2030-01-28 12:00 IST"'], ['"2030-01-31 12:30:00 CET"']],
    [".a >= 2030-01-31", ['"2030-01-31 12:30 IST"'], ['"2030-01-30 12:30 IST"']],
    [".a <= 2030-02-31", ['"2030-02-28T12:00:00Z"'], ['"2030-03-01"']],
    [".a = 31/01/2030", ['"31/01/2030"'], ['"30/01/2030"']],
  ])("%s", check);
});

describe("what cannot be compared", () => {
  const resultsFor = (terms: Partial<FilterTerms>, jsons: readonly string[]): FilterResult[] =>
    resultsOf(
      terms,
      jsons.map((json) => plainRecord(`{"a":${json},"b":1}`)),
    );

  test.each<[term: string, reason: FilterResult, reported: string[], mismatches: string[]]>([
    [
      ".a >= 100",
      "unreadable_field",
      ['"1,250.75"', '"12,50"', '"1.250.000"', '"n/a"', "true", "{}", '[1,"x"]'],
      ["7", '""', '" "', "null", "[]"],
    ],
    [".a = 1250.75", "unreadable_field", ['"1,250.75"'], ['"1250.7"']],
    [".a < 2030-02-01", "unreadable_field", ['"31/01/2030"', '"Jan 31, 2030"', '"2030-W05"', "7"], ['"2030-02-01"', '""', "null"]],
    [".a < 2030-01-31T01:00:00Z", "unreadable_field", ['"2030-01-31 12:30 IST"', '"2030-01-30 23:30 CST"'], ['"2030-02-03 12:30 IST"']],
    [".a < 31/01/2020", "unreadable_value", ['"2030-01-31T08:00:00Z"', "1896091200"], ['"31/12/2020"']],
    [".a < Jan 31, 2020", "unreadable_value", ['"2030-01-31"'], ['"n/a"']],
    [".a >= 2030-01-31 9:00 PM", "unreadable_value", ['"2030-01-31T08:00:00Z"'], []],
    [".a = 6,7", "unreadable_value", ["6", '"7"'], ['"6,8"']],
    [".a = 7 and paid", "unreadable_value", ["7"], ['"7 and up"']],
    [".a =", "unreadable_value", ["7"], ['"x"']],
    ['.a = "100"', "mismatch", [], ['"n/a"', "true"]],
    [".a = Lyon", "mismatch", [], ["7", "{}"]],
  ])("%s gives %s", (term, reason, reported, mismatches) => {
    const expected = [...reported.map(() => reason), ...mismatches.map((): FilterResult => "mismatch")];
    expect(resultsFor({ where: [term] }, [...reported, ...mismatches])).toEqual(expected);
  });

  test("is reported only if the record meets everything else", () => {
    const where = [".a > 1"];
    const failing = [{ where: [".a > 1 and .b = 2"] }, { where: [".b = 2 and .a > 1"] }, { where, text: "xé" }, { where, key: "é" }];
    for (const terms of failing) expect(resultsFor(terms, ['"x"'])).toEqual(["mismatch"]);
    for (const terms of [{ where: [".a > 1 and .b = 1"] }, { where, text: "x" }])
      expect(resultsFor(terms, ['"x"'])).toEqual(["unreadable_field"]);
    expect(resultsFor({ where }, ['["x",2]'])).toEqual(["match"]);
  });
});

describe("a number", () => {
  test.each<Case>([
    [".a > 99999999999999.98", ["99999999999999.99", '"99999999999999.99"'], ["99999999999999.98", "99999999999999.980"]],
    [".a < -99999999999999.98", ["-99999999999999.99"], ["-99999999999999.98"]],
    [".a = 19.99", ["19.990", "1.999e1", "19.989999999999998"], ["19.989999999999999", "19.989999771118164"]],
    [".a = 1234567890123450000", ["1234567890123450000"], ["1234567890123450112"]],
    [".a = 0", ["-0.0", '"0.00"'], ["1e-400", '""', "false", "null"]],
    [".a = 100", ['"100.00"', '"+100"', "1e2"], ['"100 "', '"0x64"', '"100,00"']],
    [".a < 5", ['"4.99"', '"-7"'], ['""', '" "', '"1,000"', "null", "true", "NaN"]],
    [".a > 1000", ['"1000.01"'], ['"n/a"', '"999"', '"5 kg"', "{}"]],
    [".a != 100", ['"n/a"', "null", "{}", "101"], ['"100.00"', "[]"]],
    [".a > .5", ["0.7", '"0.51"'], ["0.5", "0.3"]],
    [".a <= -.5", ["-0.5"], ["0"]],
    [".a > 0.1", ['"0.10000000000000001"', "0.100000000000000010"], ['"0.10"', "0.10000000000000001", "1.000000000000000056e-01"]],
    [".a > \u22121", ["0"], ["-1", "-2"]],
    [".a >= 1.9", ['"1.9.0"', '"2.0-beta"'], ['"1.8.2"', '"2.500.000"']],
    [".a = 12,50", ['"12,50"'], ["12.5"]],
    [".a = 7 and up", ['"7 and up"'], ["7"]],
    [".a = 5.", ["5"], ["50"]],
    ['.a = "1.10"', ['"1.10"', "1.1"], ['"1.1"']],
    [".a = 01234", ['"01234"', "1234"], ['"1234"']],
  ])("%s", check);
});

describe("other values", () => {
  test.each<Case>([
    [".a = true", ["true", '"True"'], ["1", '"yes"', "false"]],
    ['.a = "true"', ["true", '"true"'], ['"True"']],
    [".a > m", ['"n/a"', '"z"'], ['"a"', '""', "7", "true", "null"]],
    [".a >= 1.2.3", ['"1.3.0"'], ['"1.1.9"']],
    [".a < 12:00", ['"09:30"'], ['"13:00"']],
    [".a = .txt", ['".txt"'], ['"txt"']],
    [".a ~ l", ['"Lyon"', "false"], ["null"]],
    [".a ~ 4740993", ["9007199254740993"], ["9007199254740992"]],
  ])("%s", check);
});

describe("a path", () => {
  test.each<Case>([
    [".a.b.c = 1", ['{"b.c":1}', '[{"b":[{"c":2},{"c":[1]}]}]'], ['{"b":{"cc":1}}', '[[{"b.c":1}]]', '{"b":1}']],
    [".a[1] = 1", ["[0,1]", "[0,[2,1]]", '{"1":1}'], ["[1,0]", "[[0,1]]", "1"]],
    [".a[1][0] = 1", ["[[0],[1]]"], ["[[1],[0,1]]"]],
    [".a.0.b = 1", ['[{"b":1}]', '{"0":{"b":1}}'], ['[{"b":0},{"b":1}]']],
    [".a[0].b = 1 and .a.b = 2", ['[{"b":1},{"b":2}]'], ['[{"b":2},{"b":1}]', '[{"b":1}]']],
    [".a.b != 1", ['[{"b":2},{}]'], ['[{"b":2},{"b":1}]', "[{}]"]],
    [".a.@type = Deposit", ['{"@type":"Deposit"}'], ['{"type":"Deposit"}']],
  ])("%s", check);

  test("reads its own spelling if a body has two", () => {
    const bodies = ['{"a.b":1,"a":{"b":2}}', '{"a":{"b":2},"a.b":1}'];
    for (const term of ['."a.b" = 1', ".a.b = 2", '."a.b" != 2']) expect(matching({ where: [term] }, bodies)).toEqual(bodies);
    for (const term of ['."a.b" = 2', ".a.b = 1"]) expect(matching({ where: [term] }, bodies)).toEqual([]);
  });

  test("is read in a body of up to 1,000 levels", () => {
    const bodies = [101, 1000, 1001].map((depth) => `{"id":7,"a":${'{"a":'.repeat(depth - 1)}1${"}".repeat(depth)}`);
    expect(resultsOf({ where: [".id = 7"] }, bodies.map(plainRecord))).toEqual(["match", "match", "too_large"]);
  });

  test("may start at an array", () => {
    const bodies = ['[{"a":1},{"a":2}]', '[{"a":2}]'];
    expect([".a = 1", "[1].a = 2"].flatMap((term) => matching({ where: [term] }, bodies))).toEqual([bodies[0], bodies[0]] as string[]);
  });

  test("is listed as a column would have it", () => {
    expect(pathsOf({ where: [".@type = A and .event.@type = B", '."a b"[0] > 1'] })).toEqual(["@type", "event.@type", "a b.0"]);
  });
});

test("a body is read despite a bare NaN, a byte order mark, or a string that is not UTF-8", () => {
  const bodies = [
    '{"id":7,"score":NaN}',
    '[{"id":7,"low":-Infinity}]',
    '\ufeff{"id":7}',
    Buffer.from('{"id":7,"city":"Zürich"}', "latin1"),
  ];
  expect(resultsOf({ where: [".id = 7"] }, bodies.map(plainRecord))).toEqual(["match", "match", "match", "match"]);
});

test("the quick test gives a reason only if the filter does", () => {
  const bodies = ["id=7", "\0\0\0\0\x01id", "7", ""];
  const records = bodies.map((body) => ({ ...plainRecord(body), key: Buffer.from("k1") }));
  const where = [".id = 7"];
  for (const terms of [{ where }, { where, key: "k1" }])
    expect(resultsOf(terms, records)).toEqual(["not_json", "framed", "mismatch", "mismatch"]);
  for (const terms of [{ key: "k" }, { header: ["k1"] }])
    expect(resultsOf({ ...terms, where }, records)).toEqual(bodies.map(() => "mismatch"));
  expect(resultsOf({ where, text: "idé" }, records)).toEqual(["mismatch", "framed", "mismatch", "mismatch"]);
});

describe("the syntax", () => {
  const compile = (term: string) => () => compileFilter({ header: [], where: [term] });

  test.each<Case>([
    [".a > 1 and .a < 3", ["2"], ["1", "3"]],
    [".a>1&&.a<3 AND .a != 2", ["2.5"], ["2", "3"]],
    ['.a = "x and .b = 1" and .a ~ x', ['"x and .b = 1"'], ['"x"']],
    [".a ~ x = 1 and y = 2", ['"where x = 1 and y = 2"'], ['"x = 1"']],
    [".a = /find?q=1&r=2", ['"/find?q=1&r=2"'], []],
    [".a ~ 7;", ['"x = 7;"'], ["7"]],
    [".a = x;y;", ['"x;y;"'], []],
    [".a =", ['""'], ['"x"']],
    ['.a = "this or that"', ['"this or that"'], ['"this"']],
    [".a in (x, New York,7)", ['"x"', '"New York"', "7.0", '["y","x"]'], ['"y"', '"x, New York"', "8"]],
    ['.a IN ["x, y", "1.10", ") and .b = 1"] and .a != z', ['"x, y"', '"1.10"', '") and .b = 1"'], ['"x"', '"1.1"']],
    [".a not in (x, 7)", ['"y"', "8", "null"], ['"x"', "7", '["y","x"]']],
    [".a >= 5 and .a <= 5", ["5"], ["4"]],
    [".a >= 2030-01-31T12:00:00Z and .a < 2030-01-31T12:00:00Z", [], ['"2030-01-31T12:00:00Z"']],
    [".a >= 2030 and .a < 2030-02-01", ['"2030-01-31"'], ['"2030-02-01"']],
    ['.a > "1,000"', ['"2"'], ['"0"']],
  ])("%s", check);

  test.each([
    ["id = 4242", 'write ".id = 4242"'],
    ["$.user.id>7", 'write ".user.id>7"'],
    [".share = 0.7 and paid = true", 'write ".share = 0.7 and .paid = true"'],
    [".a = 1 and .b = 2 && größe > 3", 'write ".b = 2 && .größe > 3"'],
    ['.city = "Lyon" AND paid != true', "AND .paid != true"],
    [".a = 1 or b = 2", 'no "or"'],
    ['.a = "x" || .a = "y"', 'no "or"'],
    [".a = 1 or 2", 'no "or"'],
    [".id = a or b", ".id in (a, b)"],
    [".id in a, b", "values in parentheses"],
    [".id in ()", "values in parentheses"],
    [".id in (a, , b)", "values in parentheses"],
    [".id in (a) or .b in (c)", "values in parentheses"],
    [".id in ('a', 'b')", "straight double quotes"],
    ["id in (a, b)", 'write ".id in (a, b)"'],
    [".n between 1 and 5", "one of = !="],
    [".n > 10 and .n < 5", "no value is within these bounds"],
    [".n < 5 and .b = 1 and .n >= 6", "no value is within these bounds"],
    [".at >= 2030-02-01 and .at <= 2030-01-31T12:00:00Z", "no value is within these bounds"],
    [".a = 1, .b = 2", 'with "and"'],
    [".a > 5 and < 10", 'with "and"'],
    [".a = “Lyon”", "straight double quotes"],
    [".net < .gross", "compared with another"],
    [".a > 1,000", "1000.50"],
    [".a = 1 paid = true", 'with "and"'],
    [".a > 5 and paid", "a whole condition"],
    [".at > now-1h", "2030-01-31T12:00:00Z"],
    [".at > 2030-01-31T12:00:00 01:00", "%2B"],
    [".a > $5", "1000.50"],
    [".id = 7;", 'write ".id = 7"'],
    [".at >= 2030-01-31;", 'write ".at >= 2030-01-31"'],
    [".id = 7 and", 'write ".id = 7"'],
    [".city = Lyon AND ", 'write ".city = Lyon"'],
    [".id >", "the value is missing"],
    [".id: 4242", 'write ".id = 4242"'],
    ["$.id is not 4242", 'write ".id != 4242"'],
  ])("%s is rejected with what to type", (term, remedy) => {
    expect(compile(term)).toThrow(remedy);
  });

  test("is suggested for a text that almost has it", () => {
    const texts = ["id = 4242", "$.id = 4242", ".id: 4242", ".id:4242", ".id is 4242"];
    expect(texts.map(suggestCondition)).toEqual(texts.map(() => ".id = 4242"));
    expect(["error: timeout", "this is it"].map(suggestCondition)).toEqual([null, null]);
  });

  test("joined conditions count towards the limit", () => {
    expect(compile(Array(17).fill(".a = 1").join(" and "))).toThrow("16 conditions");
    expect(compile(`.a in (${Array(17).fill("1").join()})`)).toThrow("16 conditions");
  });
});
