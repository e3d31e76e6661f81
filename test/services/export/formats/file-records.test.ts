/** An export may find a file at the key that it has planned. It takes that file for its own only if the records are the same. */

import { describe, expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { JSON_VALUES_MAX } from "../../../../src/domain/limits.ts";
import { concatBytes } from "../../../../src/lib/bytes.ts";
import { holdsSameRecords } from "../../../../src/services/export/formats/file-records.ts";
import { loadEncoder } from "../../../../src/services/export/formats/load-encoder.ts";

const TIMESTAMP_MS = 1_700_000_000_123;
const CONTENT_TYPES = ["application/json", "text/plain", "application/octet-stream"];
const RELEASED = join(import.meta.dir, "../../../e2e/interop/files/released");

const recordAt = (offset, body, changes = {}) => ({
  offset,
  timestampMs: TIMESTAMP_MS,
  key: Buffer.from("k"),
  headers: [],
  body: Buffer.from(body),
  ...changes,
});

describe.each(["parquet", "jsonl"] as const)("%s", (format) => {
  async function fileOf(contentType, records) {
    const encoder = (await loadEncoder(format))({ contentType, segment: 0 });
    return concatBytes([...records.map((record) => encoder.add(record)), encoder.finish()]);
  }
  const first = recordAt(0, '{"order": 1}');
  const second = recordAt(1, '{"order":2}');

  test.each(CONTENT_TYPES)("a file of %s is accepted after the content type has changed", async (contentType) => {
    const records = [first, second, recordAt(2, '"text"'), recordAt(3, "null"), recordAt(4, [0xff]), recordAt(5, "", { body: null })];
    const found = await fileOf(contentType, records);
    for (const current of CONTENT_TYPES) expect(await holdsSameRecords(format, found, await fileOf(current, records), 6)).toBe(true);
  });

  test.each(CONTENT_TYPES)("a file of %s with another body, key or time, or with more or fewer records, is refused", async (type) => {
    const expected = await fileOf(type, [first, second]);
    const others = [
      [first, recordAt(1, '{"order":3}')],
      [first, { ...second, key: Buffer.from("j") }],
      [first, { ...second, timestampMs: TIMESTAMP_MS + 1 }],
      [first],
      [first, second, recordAt(2, "{}")],
    ];
    for (const records of others) expect(await holdsSameRecords(format, await fileOf(type, records), expected, 2)).toBe(false);
  });

  test("a file may have records that the stream has dropped since", async () => {
    const found = await fileOf("text/plain", [first, second]);
    for (const kept of [first, second]) expect(await holdsSameRecords(format, found, await fileOf("text/plain", [kept]), 2)).toBe(true);
  });

  test("a body with too many values to parse is compared as text", async () => {
    const fileWith = (type, last) => fileOf(type, [recordAt(0, `[\n${"{},".repeat(JSON_VALUES_MAX)}${last}]`)]);
    const found = await fileWith("application/json", 1);
    expect(await holdsSameRecords(format, found, await fileWith("text/plain", 1), 1)).toBe(true);
    expect(await holdsSameRecords(format, found, await fileWith("text/plain", 2), 1)).toBe(false);
  });

  test("a file that is cut off is refused", async () => {
    const whole = await fileOf("text/plain", [first, second]);
    expect(await holdsSameRecords(format, whole.subarray(0, -1), whole, 2)).toBe(false);
  });

  test.each([
    ["binary", "application/octet-stream", 0],
    ["json", "application/json", 2],
  ])("the %s file in the first layout is recognised", async (name, contentType, from) => {
    const found = new Uint8Array(readFileSync(join(RELEASED, `${name}.${format}`)));
    const fileWith = (customer) => fileOf(contentType, [recordAt(from, JSON.stringify({ customer })), recordAt(from + 1, [0xff])]);
    expect(await holdsSameRecords(format, found, await fileWith('Zoë "Z"'), from + 2)).toBe(true);
    expect(await holdsSameRecords(format, found, await fileWith('Zoë "Y"'), from + 2)).toBe(false);
  });
});
