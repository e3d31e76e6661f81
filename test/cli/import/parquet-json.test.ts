import { expect, test } from "bun:test";
import { decompressorsFor, FAST_SNAPPY_BYTES_MAX } from "../../../src/cli/import/parquet/page-compression.ts";
import { scalarWriter } from "../../../src/cli/import/parquet/scalar-json.ts";
import { ByteWriter, utf8Decoder, utf8Encoder } from "../../../src/lib/bytes.ts";

function jsonOf(element, value): string {
  const out = new ByteWriter(1);
  scalarWriter({ name: "column", ...element })(out, value);
  return utf8Decoder.decode(out.written());
}

const STRING = { type: "BYTE_ARRAY", converted_type: "UTF8" };

test("a string is written as JSON.stringify writes it", () => {
  const characters = [...Array.from({ length: 256 }, (_, code) => String.fromCharCode(code)), "\ufeff", "\u2028", "東", "😀"];
  const texts = ["", '"'.repeat(100), 'ü"'.repeat(5000), ...characters.flatMap((character) => [character, `a${character}"\\`])];
  expect(texts.map((text) => jsonOf(STRING, utf8Encoder.encode(text)))).toEqual(texts.map((text) => JSON.stringify(text)));
});

test.each(["ff", "61c3", "c0af", "eda080"])("the bytes %s are rejected as a string", (hex) => {
  expect(() => jsonOf(STRING, Uint8Array.fromHex(hex))).toThrow("text that is not UTF-8");
});

test.each([
  ["MILLIS", 0n, "1970-01-01T00:00:00Z"],
  ["MILLIS", -1n, "1969-12-31T23:59:59.999Z"],
  ["MILLIS", 8_639_999_999_999_999n, "+275760-09-12T23:59:59.999Z"],
  ["MICROS", 1_767_311_999_999_999n, "2026-01-01T23:59:59.999999Z"],
  ["MICROS", 2n ** 53n + 1n, "2255-06-05T23:47:34.740993Z"],
  ["MICROS", 2n ** 63n - 1n, "infinity"],
  ["NANOS", 3_661_000_000_001n, "1970-01-01T01:01:01.000000001Z"],
  ["NANOS", 1_767_225_600_020_000_000n, "2026-01-01T00:00:00.020Z"],
])("a timestamp in %s of %d keeps every digit", (unit, value, text) => {
  expect(jsonOf({ type: "INT64", logical_type: { type: "TIMESTAMP", unit, isAdjustedToUTC: true } }, value)).toBe(`"${text}"`);
});

test.each([2n ** 53n - 1n, 2n ** 53n + 1n, -(2n ** 63n)])("the integer %d keeps every digit", (value) => {
  expect(jsonOf({ type: "INT64" }, value)).toBe(String(value));
});

test("a large page is kept from the Snappy decoder whose memory never shrinks", () => {
  const sizes = (pageBytes) => ({ compressed_page_size: 1, uncompressed_page_size: pageBytes });
  expect(decompressorsFor(sizes(FAST_SNAPPY_BYTES_MAX - 1)).SNAPPY).toBeFunction();
  expect(decompressorsFor(sizes(FAST_SNAPPY_BYTES_MAX)).SNAPPY).toBeUndefined();
});

test.each(["", "00"])("an empty Snappy page may have the bytes %j", (hex) => {
  const { SNAPPY } = decompressorsFor({ compressed_page_size: hex.length / 2, uncompressed_page_size: 0 });
  expect(SNAPPY(Uint8Array.fromHex(hex), 0)).toHaveLength(0);
});
