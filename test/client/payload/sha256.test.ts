import { expect, test } from "bun:test";
import { PortableSha256 } from "../../../src/client/payload/sha256.ts";
import { digestOf, sampleBytes } from "../../support/payload-bytes.ts";

test("the portable hash equals the native one at every length around the block size, in any chunks", () => {
  for (const size of [...Array.from({ length: 200 }, (_, at) => at), 100_003]) {
    const bytes = sampleBytes(size);
    for (const chunkBytes of [1, 63, 4096]) {
      const hasher = new PortableSha256();
      for (let at = 0; at < size; at += chunkBytes) hasher.update(bytes.subarray(at, at + chunkBytes));
      expect([size, hasher.digest()]).toEqual([size, digestOf(bytes).sha256]);
    }
  }
});
