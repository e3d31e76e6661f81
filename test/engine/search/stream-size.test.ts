import { expect, test } from "bun:test";
import { KIB } from "../../../src/lib/units.ts";
import { SeededRandom } from "../../support/seeded-random.ts";
import { type ModelStream, SearchFixture } from "./search-fixture.ts";

const random = new SeededRandom(1);

function append(fixture: SearchFixture, stream: ModelStream, kibibytes: number): void {
  for (let count = 0; count < kibibytes; count++) fixture.append(stream, 1, [{ key: null, headers: [], body: random.bytes(KIB) }]);
}

function expectAbout(bytes: number, kibibytes: number): void {
  expect(bytes).toBeGreaterThanOrEqual(kibibytes * KIB);
  expect(bytes).toBeLessThanOrEqual(kibibytes * KIB * 1.1);
}

test("a size counts the stream's own records in shared objects and in the log cache, from the trim point on", async () => {
  const fixture = new SearchFixture({ blockBytesTarget: 16 * KIB });
  const [small, large, empty] = [await fixture.create(), await fixture.create(), await fixture.create()];
  for (let round = 0; round < 3; round++) {
    if (round > 0) await fixture.upload();
    append(fixture, small, 2);
    append(fixture, large, 100);
  }
  const fork = await fixture.create(large, 150);
  append(fixture, fork, 5);
  const { streamSizes } = fixture.node();
  const sizeOf = (stream: ModelStream) => streamSizes.sizeOf(fixture.entry(stream));
  expectAbout(await sizeOf(small), 6);
  expectAbout(await sizeOf(large), 300);
  expectAbout(await sizeOf(fork), 5);
  expect(await sizeOf(empty)).toBe(0);
  for (const startOffset of [130, 250, 300]) {
    await fixture.trim(large, startOffset);
    expectAbout(await sizeOf(large), 300 - startOffset);
  }
});

test("an object is measured with a few reads, and only once", async () => {
  const fixture = new SearchFixture({ blockBytesTarget: 4 * KIB });
  const stream = await fixture.create();
  append(fixture, stream, 400);
  await fixture.upload();
  const { streamSizes } = fixture.node(0);
  const measure = () => fixture.counted(() => streamSizes.sizeOf(fixture.entry(stream)));
  const first = await measure();
  expect(first.readCount).toBeLessThanOrEqual(6);
  expect(await measure()).toEqual({ result: first.result, readCount: 0 });
});
