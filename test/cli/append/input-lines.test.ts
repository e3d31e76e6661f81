import { expect, test } from "bun:test";
import { InputLines, type InputOptions } from "../../../src/cli/append/input-lines.ts";

function linesOf(bytes: Uint8Array, chunkBytes: number, options: Partial<InputOptions> = {}): string[] {
  const lines = new InputLines({ encoding: null, fromLine: 1, ...options });
  const found: string[] = [];
  for (let at = 0; at < bytes.length + chunkBytes; at += chunkBytes) {
    for (const line of lines.split(bytes.subarray(at, at + chunkBytes))) found.push(`${lines.number}:${Buffer.from(line)}`);
  }
  return found;
}

const utf16le = (text: string) => Buffer.from(text, "utf16le");
const utf16be = (text: string) => utf16le(text).swap16();

test.each([1, 2, 3, 5, 100])("UTF-16 is converted in chunks of %d bytes", (chunkBytes) => {
  // The code units of 上 and ਅ each have the byte of a line feed.
  const text = "skipped\n😀 上ਅ\r\n\nlast \ufffd";
  const expected = ["2:😀 上ਅ", "3:", "4:last \ufffd"];
  expect(linesOf(utf16le(text), chunkBytes, { encoding: "utf-16le", fromLine: 2 })).toEqual(expected);
  expect(linesOf(utf16be(text), chunkBytes, { encoding: "utf-16be", fromLine: 2 })).toEqual(expected);
  for (const encode of [utf16le, utf16be]) expect(linesOf(encode(`\ufeff${text}`), chunkBytes, { fromLine: 2 })).toEqual(expected);
});

test.each([null, "utf-8", "utf-16le", "windows-1252"] as const)(
  "a byte order mark overrides the encoding %p, and is dropped",
  (encoding) => {
    for (const encode of [(text: string) => Buffer.from(text), utf16le, utf16be]) {
      expect(linesOf(encode("\ufeffcafé\n"), 1, { encoding })).toEqual(["1:café"]);
    }
  },
);

test("a broken UTF-16 character is rejected by line number", () => {
  for (const bytes of [utf16le("ab\nc\ud83d\nd\n"), utf16le("ab\n\ude00d\n"), utf16le("ab\ncd").subarray(0, -1)]) {
    expect(() => linesOf(bytes, 100, { encoding: "utf-16le" })).toThrow("line 2 is not valid UTF-16");
  }
});

test.each(["hi\n", "Привет\nмир\n", "你好\n世界\n", "こんにちは\r\n", '{"a":1}'])(
  "%j in UTF-16 without a mark is refused at once",
  (text) => {
    for (const encode of [utf16le, utf16be]) expect(() => linesOf(encode(text), 100)).toThrow("line 1 has a NUL byte");
  },
);

test.each(["cd\r\n", "cd\nef\n", "\ufeffcd\n"])("%j in UTF-16 after a line of UTF-8 is refused at its own line", (text) => {
  expect(() => linesOf(Buffer.concat([Buffer.from("one\n"), utf16le(text)]), 100)).toThrow("line 2 has a NUL byte");
});

test("--encoding windows-1252 is obeyed even if a line is valid UTF-8 too", () => {
  const bytes = Buffer.from("Jos\xe9\nNESTL\xc9\xae\nCAF\xc9\x92S\n", "latin1");
  expect(linesOf(bytes, 100, { encoding: "windows-1252" })).toEqual(["1:José", "2:NESTLÉ®", "3:CAFÉ’S"]);
});

test("UTF-32, whose mark starts with that of UTF-16, is refused", () => {
  const bytes = new Uint8Array(Uint32Array.from("\ufeffone\n", (character) => character.charCodeAt(0)).buffer);
  expect(() => linesOf(bytes, 100)).toThrow("line 1 has a NUL byte");
});

test("--encoding utf-8 accepts input that looks like UTF-16", () => {
  expect(linesOf(Buffer.from("a\0b\0\n"), 100, { encoding: "utf-8" })).toEqual(["1:a\0b\0"]);
});

test("invalid bytes after a byte order mark are refused, whatever the encoding", () => {
  const bytes = Buffer.from("\ufeffcafé €").subarray(0, -1);
  expect(() => linesOf(bytes, 100, { encoding: "windows-1252" })).toThrow("line 1 is not UTF-8, despite the input's byte order mark");
});

test("--from-line may name the line after the last, but not one far beyond it", () => {
  for (const text of ["a\nb", "a\nb\n"]) expect(linesOf(Buffer.from(text), 100, { fromLine: 3 })).toEqual([]);
  expect(() => linesOf(Buffer.from("a\nb\n"), 100, { fromLine: 9 })).toThrow("--from-line 9 is past the end of the input");
});
