import { expect, test } from "bun:test";
import { elementsOf, isJson, isPortableJson } from "../../../src/lib/encoding/json-text.ts";
import { tryParseJson } from "../../../src/lib/encoding/json-value.ts";
import { SeededRandom } from "../../support/seeded-random.ts";

const DOCUMENT = ' {"a" : [1, -2.5e+3, true, null, {}, [ ], "x\\"\\u00e9\\ud83d\\ude00"],\n"b":{"c":false}}';
const CHARACTERS = [...'{}[],:"\\ 01e-.nx\n\u0001'];

test("a text is JSON if the runtime parses it", () => {
  const random = new SeededRandom(1);
  const edited = Array.from({ length: 4000 }, () => {
    const at = random.below(DOCUMENT.length);
    return DOCUMENT.slice(0, at) + random.pick(["", ...CHARACTERS]) + DOCUMENT.slice(at + random.below(2));
  });
  const texts = [DOCUMENT, "", "1", '"', "[1,]", "{1:2}", "1 2", "\ufeff1", '"é"', "é", ...edited];
  const parsed = texts.filter((text) => tryParseJson(text) !== undefined);
  expect(parsed.length).toBeWithin(500, 3500);
  expect(texts.filter((text) => isJson(text))).toEqual(parsed);
});

test("portable JSON is not too deep, and has no half of a surrogate pair", () => {
  const nested = [100, 101].map((depth) => "[".repeat(depth) + "]".repeat(depth));
  const texts = [DOCUMENT, ...nested, '"\\ud83d"', '"\\\\ud83d"', "[1,]"];
  expect(texts.map((text) => isPortableJson(Buffer.from(text)))).toEqual([true, true, false, false, true, false]);
});

test("a string ends at its first quote that is not escaped", () => {
  const elements = ["", "\\", '"', '\\",', "\\\\", '"]"\\'].map((text) => JSON.stringify(text));
  expect(elementsOf(`[${elements.join(",")}]`)).toEqual(elements);
});
