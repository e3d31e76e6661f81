import { expect, test } from "bun:test";
import { elementsOf, isPortableJson } from "../../../src/lib/encoding/json-text.ts";
import { SeededRandom } from "../../support/seeded-random.ts";

/** Makes a text too long to be parsed. */
const PADDING = " ".repeat(256 * 1024);
const DOCUMENT = ' {"a" : [1, -2.5e+3, true, null, {}, [ ], "x\\"\\u00e9\\ud83d\\ude00"],\n"b":{"c":false}}';
const CHARACTERS = [...'{}[],:"\\ 01e-.nx\n\u0001'];

test("a long text is judged like a short one", () => {
  const random = new SeededRandom(1);
  const edited = Array.from({ length: 400 }, () => {
    const at = random.below(DOCUMENT.length);
    return DOCUMENT.slice(0, at) + random.pick(["", ...CHARACTERS]) + DOCUMENT.slice(at + random.below(2));
  });
  const nested = [100, 101].map((depth) => "[".repeat(depth) + "]".repeat(depth));
  const texts = [DOCUMENT, "", "1", '"', "[1,]", "{1:2}", "1 2", ...nested, ...edited];
  const accepted = texts.filter((text) => isPortableJson(text));
  expect(accepted.length).toBeWithin(50, 350);
  expect(texts.filter((text) => isPortableJson(PADDING + text))).toEqual(accepted);
});

test("a string ends at its first quote that is not escaped", () => {
  const elements = ["", "\\", '"', '\\",', "\\\\", '"]"\\'].map((text) => JSON.stringify(text));
  expect(elementsOf(`[${elements.join(",")}]`)).toEqual(elements);
});
