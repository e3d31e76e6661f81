import { expect, test } from "bun:test";
import { detectWideEncoding } from "../../../src/cli/append/input-encoding.ts";
import { InputLines, type InputOptions } from "../../../src/cli/append/input-lines.ts";

function linesOf(bytes: Uint8Array, chunkBytes: number, options: Partial<InputOptions> = {}): string[] {
  const lines = new InputLines({ encoding: null, fromLine: 1, ...options });
  const found: string[] = [];
  for (let at = 0; at < bytes.length + chunkBytes; at += chunkBytes) {
    for (const line of lines.split(bytes.subarray(at, at + chunkBytes))) found.push(`${lines.number}:${Buffer.from(line)}`);
  }
  return found;
}

test.each([1, 2, 3, 5, 100])("UTF-16 is detected and converted in chunks of %d bytes", (chunkBytes) => {
  const little = Buffer.from("skipped\n😀 上\r\n\nlast", "utf16le");
  const big = Buffer.from(little).swap16();
  const expected = ["2:😀 上", "3:", "4:last"];
  expect(linesOf(little, chunkBytes, { encoding: "utf-16le", fromLine: 2 })).toEqual(expected);
  expect(linesOf(big, chunkBytes, { encoding: "utf-16be", fromLine: 2 })).toEqual(expected);
  expect(() => linesOf(little, chunkBytes)).toThrow("the input is UTF-16LE, not UTF-8");
  expect(() => linesOf(big, chunkBytes, { encoding: "utf-16le" })).toThrow("the input is UTF-16BE, not UTF-16LE");
});

test("a broken UTF-16 character is rejected by line number", () => {
  for (const bytes of [Buffer.from("ab\nc\ud83d\nd\n", "utf16le"), Buffer.from("ab\ncd", "utf16le").subarray(0, -1)]) {
    expect(() => linesOf(bytes, 100, { encoding: "utf-16le" })).toThrow("line 2 is not valid UTF-16");
  }
});

test.each(["hi\n", "Привет\nмир\n", "你好，世界\n上海\n", "你好\n世界\n", "こんにちは\r\n", '{"a":1}'])(
  "%j in UTF-16 is detected without a mark",
  (text) => {
    expect(detectWideEncoding(Buffer.from(text, "utf16le"))).toBe("utf-16le");
    expect(detectWideEncoding(Buffer.from(text, "utf16le").swap16())).toBe("utf-16be");
  },
);

test.each(["", "\0\n", "ab\0\n", "abc\n\0de\n", "./one\0./two\0", "a\tb\tc\t\n", "\0\0\0\0\0\0\0\0"])(
  "%j is not taken for UTF-16",
  (text) => {
    expect(detectWideEncoding(Buffer.from(text))).toBeNull();
  },
);

test.each(["one", "four"])("UTF-16 after the UTF-8 line %j is rejected at its own line", (line) => {
  const bytes = Buffer.concat([Buffer.from(`${line}\n`), Buffer.from("some more text\r\n", "utf16le")]);
  expect(() => linesOf(bytes, 100)).toThrow("line 2 is UTF-16LE, not UTF-8");
});

test("--encoding utf-8 accepts input that looks like UTF-16", () => {
  expect(linesOf(Buffer.from("a\0b\0\n"), 100, { encoding: "utf-8" })).toEqual(["1:a\0b\0"]);
});

test("UTF-8 with a character cut short is not taken for Latin-1", () => {
  expect(() => linesOf(Buffer.from("café €").subarray(0, -1), 100)).toThrow(
    "line 1 is not UTF-8: it holds binary data or a broken character",
  );
});

test("--from-line may name the line after the last, but not one far beyond it", () => {
  for (const text of ["a\nb", "a\nb\n"]) expect(linesOf(Buffer.from(text), 100, { fromLine: 3 })).toEqual([]);
  expect(() => linesOf(Buffer.from("a\nb\n"), 100, { fromLine: 9 })).toThrow("--from-line 9 is past the end of the input");
});
