import { expect, test } from "bun:test";
import { SortedHashes } from "../../../src/lib/collections/sorted-hashes.ts";

test.each([1, 3, 500])("a search for %d hashes finds the same items as a scan", (count) => {
  const hashes = Array.from({ length: 1000 }, (_, index) => [2 ** 32 - 1 - 2 * (index % 300), index] as const);
  const sorted = new SortedHashes(hashes);
  for (const start of [0, 1, 298, 598, 599]) {
    const wanted = new Set(Array.from({ length: count }, (_, at) => 2 ** 32 - 1 - start - at));
    const expected = hashes.filter(([hash]) => wanted.has(hash)).map(([, index]) => index);
    expect(sorted.find(wanted).sort((left, right) => left - right)).toEqual(expected);
  }
});
