import { expect, test } from "bun:test";
import { PackedTable } from "../../../src/engine/records/packed-table.ts";
import { ByteReader, ByteWriter } from "../../../src/lib/bytes.ts";
import { codeOf } from "../../support/code-of.ts";
import { SeededRandom } from "../../support/seeded-random.ts";

const TEXT = { encode: (out, value) => out.text(value), decode: (reader) => reader.text() };
/** For each byte of an id, some of these differ only in that byte. */
const IDS = Array.from({ length: 32 }, (_, at) => BigInt([1, 2, 128, 255][at % 4]) << BigInt(8 * Math.floor(at / 4)));

function encoded(table) {
  const out = new ByteWriter();
  table.encode(out);
  return out.copy();
}

test("a table agrees with a Map through updates, evictions and its stored form", () => {
  const random = new SeededRandom(1);
  const anyId = () => IDS[random.below(IDS.length)];
  const model = new Map();
  let table = new PackedTable(TEXT);
  for (let step = 0; step < 1000; step++) {
    const id = anyId();
    expect(table.get(id)).toBe(model.get(id));
    const value = String(step).repeat(random.below(60));
    table.set(id, value);
    model.delete(id);
    model.set(id, value);
    if (step % 20 === 0) {
      const sizeMax = random.below(IDS.length);
      const spared = new Set([anyId(), anyId(), anyId()]);
      table.deleteOldest((_, size) => size > sizeMax, spared);
      for (const oldest of model.keys()) if (model.size > sizeMax && !spared.has(oldest)) model.delete(oldest);
    }
    if (step % 70 === 0) table = PackedTable.decode(TEXT, new ByteReader(encoded(table)));
    expect([...table.entries()]).toEqual([...model]);
    expect(table.size).toBe(model.size);
  }
});

test("neither a copy nor a decoded table shares memory with its source", () => {
  const table = new PackedTable(TEXT);
  table.set(1n, "one");
  const bytes = encoded(table);
  const others = [table.copy(), PackedTable.decode(TEXT, new ByteReader(bytes))];
  table.set(1n, "two");
  bytes.fill(0);
  expect(others.map((other) => other.get(1n))).toEqual(["one", "one"]);
});

test.each([
  ["more rows than it has", 2 ** 40, "short"],
  ["a row that is too long", 1, "x".repeat(300)],
])("a stored table that claims %s is corrupt", async (_, count, value) => {
  const out = new ByteWriter();
  out.varint(count);
  out.bigU64(1n);
  out.text(value);
  expect(await codeOf(() => PackedTable.decode(TEXT, new ByteReader(out.copy())))).toBe("corrupt");
});
