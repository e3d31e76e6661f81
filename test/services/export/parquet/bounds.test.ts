/** A bound that is too narrow makes readers skip rows that match. */
import { expect, test } from "bun:test";
import { boundsOf } from "../../../../src/services/export/parquet/bounds.ts";

const LONGS = [
  -(2n ** 63n),
  -(2n ** 32n),
  -(2n ** 31n) - 1n,
  -(2n ** 31n),
  -1n,
  0n,
  1n,
  2n ** 31n - 1n,
  2n ** 31n,
  2n ** 32n,
  2n ** 63n - 1n,
];

test("the bounds of two longs are the lesser and the greater, whichever of their halves differs", () => {
  for (const first of LONGS) {
    for (const second of LONGS) {
      const { lower, upper } = boundsOf(new Uint8Array(BigInt64Array.of(first, second).buffer), { name: "n", type: "INT64" });
      const found = [lower, upper].map(({ bytes }) => Buffer.from(bytes).readBigInt64LE());
      expect(found).toEqual(first < second ? [first, second] : [second, first]);
    }
  }
});

test.each([
  ["an ordinary character", `${"a".repeat(16)}z`, `${"a".repeat(15)}b`],
  ["the last character before the surrogates", `${"a".repeat(13)}\ud7ffz`, `${"a".repeat(13)}\ue000`],
  ["the last character of all", `${"a".repeat(12)}\u{10ffff}z`, `${"a".repeat(11)}b`],
])("a long text that is cut after %s gets the next prefix as its upper bound", (_, text, expected) => {
  const values = Buffer.concat([Buffer.alloc(4), Buffer.from(text)]);
  values.writeInt32LE(values.length - 4);
  const { upper } = boundsOf(new Uint8Array(values), { name: "s", type: "BYTE_ARRAY" });
  expect({ text: Buffer.from(upper.bytes).toString(), isExact: upper.isExact }).toEqual({ text: expected, isExact: false });
});
