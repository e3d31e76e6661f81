import { describe, expect, test } from "bun:test";
import { findBatchShape, findElements, findLines, type ValueFinder } from "../../../../src/api/http/codec/json-ranges.ts";
import { runInline } from "../../../../src/lib/async/work-queue.ts";

function valuesOf(find: ValueFinder, body: string | Uint8Array): [number, string][] {
  const bytes = Buffer.from(body);
  const values: [number, string][] = [];
  runInline(find(bytes, (start, end, number) => values.push([number, bytes.subarray(start, end).toString()])));
  return values;
}

function textsOf(find: ValueFinder, body: string): string[] {
  return valuesOf(find, body).map(([, text]) => text);
}

describe("lines", () => {
  test.each([
    ["line feeds", '{"a":1}\n{"b":2}\n'],
    ["no last line feed", '{"a":1}\n{"b":2}'],
    ["CRLF", '{"a":1}\r\n{"b":2}\r\n'],
    ["blank lines", '\n \t\r\n{"a":1}\n\r\n{"b":2}\n\n '],
    ["the byte order marks of concatenated files", '\ufeff{"a":1}\n\ufeff\n\ufeff{"b":2}'],
  ])("are found with %s", (_, body) => {
    expect(textsOf(findLines, body)).toEqual(['{"a":1}', '{"b":2}']);
  });

  test("keep their numbers, escapes and white space", () => {
    const lines = [' { "id": 9007199254740993, "price": 1.10e+2, "id": -0 }\t', '"caf\\u00e9 \u2028 \\n"', "[1, 2]", "null", "7"];
    expect(textsOf(findLines, lines.join("\n"))).toEqual(lines);
  });

  test.each([
    ['{"a":1}\n\n{"a":}\n', 'line 3 is not JSON: unexpected "}" at byte 5'],
    ['{}\n{"a":\n1}', "line 2 is not JSON: it ends too early"],
    ['{"a":"one\r\ntwo"}', "line 1 is not JSON: it ends too early"],
    ['"a\\\n"', "line 1 is not JSON: it ends too early"],
    ["{}\n{}{}", 'line 2 is not JSON: unexpected "{" at byte 2'],
    ["{},\n{}", 'line 1 is not JSON: unexpected "," at byte 2'],
    ['{"a":NaN}', 'line 1 is not JSON: unexpected "N" at byte 5'],
    ["1\n2.\n3", "line 2 is not JSON: it ends too early"],
    [Buffer.from('{}\n"caf\u00e9"', "latin1"), "line 2 is not UTF-8"],
  ])("%p is refused with the line's number", (body, message) => {
    expect(() => valuesOf(findLines, body)).toThrow(message);
  });

  test("are numbered with the blank ones", () => {
    expect(valuesOf(findLines, "\n1\n\n2").map(([number]) => number)).toEqual([2, 4]);
  });

  test.each([
    ["short lines", "{}\n".repeat(100_000)],
    ["blank lines", "\n".repeat(300_000)],
    ["one long line", `"${"x".repeat(300_000)}"`],
  ])("are found in steps in a body of %s", (_, body) => {
    expect([...findLines(Buffer.from(body), () => {})].length).toBeGreaterThan(50);
  });
});

test.each([
  ['[ {"a": 1.0} ,\n[2,3], "x,]" ]\n', ['{"a": 1.0}', "[2,3]", '"x,]"']],
  ['\ufeff{"a":[1,2]}{"b":2}\r\n{"c":3}\n', ['{"a":[1,2]}', '{"b":2}', '{"c":3}']],
  [' {"a":[1,2]} ', ['{"a":[1,2]}']],
  ["[ ]", []],
])("the elements of %p are found as they are written", (body, elements) => {
  expect(textsOf(findElements, body)).toEqual(elements);
});

test.each([
  [" [1]", "array"],
  ["{}\n{}", "sequence"],
  ["{}\n{}\n{", "sequence"],
  ['{"a":[{},{}],"b":"}{"}\n', null],
  ["[INFO] started", null],
] as const)("%p has the shape %p", (body, shape) => {
  expect(runInline(findBatchShape(Buffer.from(body)))).toBe(shape);
});
