import { expect, test } from "bun:test";
import { RowBuffer } from "../../../src/io/sql/row-buffer.ts";

test.each([0, 1, 3000])("%i rows are read back in order, any number of times", (count) => {
  const rows = Array.from({ length: count }, (_, at) => ({ key: `s${at}`, value: new Uint8Array(at === 7 ? 200_000 : at % 90).fill(at) }));
  const buffer = new RowBuffer();
  for (const { key, value } of rows) buffer.add(key, value);
  expect(buffer.length).toBe(count);
  expect(buffer.bytes).toBe(rows.reduce((sum, { key, value }) => sum + key.length + value.length, 0));
  expect([...buffer]).toEqual(rows);
  expect([...buffer]).toEqual(rows);
});
