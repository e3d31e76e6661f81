import { expect, test } from "bun:test";
import { InvalidInput } from "../../../src/cli/append/invalid-input.ts";
import { JsonValues } from "../../../src/cli/append/json-values.ts";
import { randomBelow } from "../../../src/lib/random.ts";
import { SeededRandom } from "../../support/seeded-random.ts";

function valuesOf(text: string, bytesMax = 1_000_000): string[] {
  const json = new JsonValues(bytesMax);
  const values = text.split("\n").flatMap((line, index) => {
    const value = json.add(Buffer.from(line), index + 1);
    return value === null ? [] : [Buffer.from(value).toString()];
  });
  json.end();
  return values;
}

test("a value on one line is kept byte for byte, and one on several is compacted", () => {
  expect(valuesOf(' { "a": 1 } \n[\n  "x y",\n  1e3\n]')).toEqual([' { "a": 1 } ', '["x y",1e3]']);
});

test.each([
  ['{"a":1} {"a":2}', 'line 1 is not valid JSON: unexpected "{" at column 9, after a complete value'],
  ['{"a":1}\r{"a":2}', "which a carriage return does not end; convert those with tr"],
  ['{"a":01}', 'unexpected "01" at column 6'],
  ['1\n"é" é', 'line 2 is not valid JSON: unexpected "é" at column 5'],
  ["[1\n2]", 'the value that starts on line 1 is not valid JSON: unexpected "2" at line 2, column 1'],
  ['\n{"a":2', "line 2 is not valid JSON: the input ends before the value does"],
  ['"a\nb"', "line 1 is not valid JSON: unterminated string at column 1"],
  ['"C:\\dir"', "line 1 is not valid JSON: invalid escape at column 4"],
])("%j is rejected with its position", (text, message) => {
  expect(() => valuesOf(text)).toThrow(message);
});

test("a value that never ends is rejected at the size limit", () => {
  expect(() => valuesOf(`1\n[\n${"1,\n".repeat(100)}`, 100)).toThrow("the JSON value on line 2 is longer than 100 bytes");
});

test("nesting is limited only by size", () => {
  const text = `${'[{"a":'.repeat(5000)}1${"}]".repeat(5000)}`;
  expect(valuesOf(text)).toEqual([text]);
});

test("randomly edited values are accepted exactly when JSON.parse accepts them", () => {
  const random = new SeededRandom(1);
  const original = JSON.stringify({ a: [1, -0.5, 1e21, true, null, [], {}], "b\n": { c: 'é"\\\u0001' } });
  const alphabet = [...'{}[]:,"\\ \t01.-+eux', ""];
  let acceptedCount = 0;
  for (let round = 0; round < 20_000; round++) {
    let text = original;
    for (let edits = 1 + randomBelow(random, 2); edits > 0; edits--) {
      const at = randomBelow(random, text.length);
      text = text.slice(0, at) + alphabet[randomBelow(random, alphabet.length)] + text.slice(at + randomBelow(random, 3));
    }
    const isAccepted = succeeds(() => valuesOf(text), InvalidInput);
    expect([text, isAccepted]).toEqual([text, succeeds(() => JSON.parse(text), SyntaxError)]);
    if (isAccepted) acceptedCount++;
  }
  expect(acceptedCount).toBeGreaterThan(100);
});

function succeeds(parse: () => unknown, rejection: new (...args: never[]) => Error): boolean {
  try {
    parse();
    return true;
  } catch (error) {
    if (error instanceof rejection) return false;
    throw error;
  }
}
