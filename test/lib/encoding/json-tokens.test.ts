import { expect, test } from "bun:test";
import { QUOTE } from "../../../src/lib/encoding/ascii.ts";
import { END, JsonTokens } from "../../../src/lib/encoding/json-tokens.ts";

const STRINGS = ["", "\\", '"', '\\",', "\\\\", '"]"\\', "é"].flatMap((text) => [
  JSON.stringify(text),
  JSON.stringify(`a long string ${text}`),
]);

test("text and bytes have the same tokens", () => {
  const expected = ["{", '"é]"', ":", "[", "-1.5e3", ",", "true", "]", "}"];
  const text = ` ${expected.join("\n")} `;
  for (const json of [text, Buffer.from(text), expected.join("")]) {
    const tokens = new JsonTokens(json);
    const found: string[] = [];
    while (tokens.next() !== END) found.push(json.slice(tokens.start, tokens.end).toString());
    expect(found).toEqual(expected);
  }
});

test.each([1, 2, 3, 13, 17, 1000])("a string ends at the same quote when it is read in chunks of %d bytes", (chunkBytes) => {
  const bytes = Buffer.from(`[${STRINGS.join(",")}]`);
  const tokens = new JsonTokens("");
  const found: string[] = [];
  let stringStart = 0;
  for (let chunkStart = 0; chunkStart < bytes.length; chunkStart += chunkBytes) {
    const noteEnd = () => tokens.isUnterminated || found.push(bytes.toString("utf8", stringStart, chunkStart + tokens.end));
    const isInString = tokens.isUnterminated;
    tokens.continueWith(bytes.subarray(chunkStart, chunkStart + chunkBytes));
    if (isInString) noteEnd();
    for (let first = tokens.next(); first !== END; first = tokens.next()) {
      if (first !== QUOTE) continue;
      stringStart = chunkStart + tokens.start;
      noteEnd();
    }
  }
  expect(found).toEqual(STRINGS);
  expect(tokens.depth).toBe(0);
});
