import { expect, test } from "bun:test";
import { BloomFilter } from "../../../src/engine/objects/bloom-filter.ts";
import { ByteReader, ByteWriter } from "../../../src/lib/bytes.ts";
import { RandomRecords } from "../records/record-fixtures.ts";

function stored(filter: BloomFilter): BloomFilter {
  const out = new ByteWriter();
  filter.encode(out);
  const reader = new ByteReader(out.copy());
  const decoded = BloomFilter.decode(reader);
  reader.expectEnd();
  return decoded;
}

test("a filter has no false negatives, before or after encoding", () => {
  const random = new RandomRecords(1);
  for (const count of [0, 1, 2, 1000]) {
    const ids = Array.from({ length: count }, () => random.below(2 ** 21) * 2 ** 32 + random.below(2 ** 32));
    for (const filter of [BloomFilter.of(ids), stored(BloomFilter.of(ids))]) {
      for (const id of ids) expect(filter.mayContain(id)).toBe(true);
    }
  }
  expect(BloomFilter.of([]).mayContain(1)).toBe(false);
});

test("a filter has at most 0.15% false positives for dense, spaced and random ids", () => {
  const random = new RandomRecords(2);
  const kinds = [
    (i: number) => i,
    (i: number) => i * 2 ** 20,
    (i: number) => i * 2 ** 32,
    () => random.below(2 ** 21) * 2 ** 32 + random.below(2 ** 32),
  ];
  for (const idOf of kinds) {
    const filter = BloomFilter.of(Array.from({ length: 20_000 }, (_, i) => idOf(2 * i)));
    let passed = 0;
    for (let i = 0; i < 100_000; i++) if (filter.mayContain(idOf(2 * i + 1))) passed += 1;
    expect(passed).toBeLessThan(150);
  }
});

test("a malformed filter is corrupt", () => {
  for (const bytes of [[0, 0, 0, 0, 10], [0, 0, 0, 7, 10, 0], [0, 0, 0, 8, 0, 0], [0, 0, 0, 8, 33, 0], [0, 0, 0, 16, 10, 0], [0]]) {
    expect(() => BloomFilter.decode(new ByteReader(Uint8Array.from(bytes)))).toThrow(expect.objectContaining({ code: "corrupt" }));
  }
});
