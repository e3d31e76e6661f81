import { expect, test } from "bun:test";
import { WalPrefetcher } from "../../../src/engine/recovery/wal-prefetch.ts";
import { TAKEOVER_READS_MAX } from "../../../src/engine/recovery/wal-takeover.ts";
import { InvariantError } from "../../../src/lib/assert.ts";
import { PicoError } from "../../../src/lib/errors.ts";
import { instantClock, MemoryWal, OWNER, SUCCESSOR, seededRandom, segmentBytes, turn } from "../wal/wal-fixtures.ts";

const SUSPECT = { name: OWNER, committedNumber: 0 };
const SEGMENTS = 3 * TAKEOVER_READS_MAX;

function setUp() {
  const store = new MemoryWal();
  for (let number = 1; number <= SEGMENTS; number++) store.of(OWNER).set(number, segmentBytes(number, "b", { durableNumber: number - 1 }));
  const fatal: unknown[] = [];
  return {
    store,
    fatal,
    prefetcher: new WalPrefetcher({ store, clock: instantClock, random: seededRandom(1) }, (error) => fatal.push(error)),
  };
}

test("a prefetch is handed over once, and only for its own registration", async () => {
  const { prefetcher } = setUp();
  prefetcher.setTarget(SUSPECT);
  await turn();
  prefetcher.setTarget(SUSPECT);
  expect(prefetcher.take(SUCCESSOR)).toBeNull();
  expect(prefetcher.take(OWNER)?.takeDurable(1)?.bytes).toBeInstanceOf(Uint8Array);
  expect(prefetcher.take(OWNER)).toBeNull();
});

test("prefetching stops and is discarded if the node's heartbeats resume", async () => {
  const { store, prefetcher } = setUp();
  const reads: number[] = [];
  store.beforeRead = (number) => {
    if (reads.push(number) === 3) prefetcher.setTarget(null);
  };
  prefetcher.setTarget(SUSPECT);
  await turn();
  expect([reads, prefetcher.take(OWNER)]).toEqual([[1, 2, 3], null]);
});

test("only a broken invariant during a prefetch is fatal", async () => {
  const broken = new InvariantError("broken");
  const { store, prefetcher, fatal } = setUp();
  for (const error of [new PicoError("incompatible", "newer"), broken]) {
    store.beforeList = () => Promise.reject(error);
    prefetcher.setTarget(SUSPECT);
    await turn();
    prefetcher.setTarget(null);
  }
  expect(fatal).toEqual([broken]);
});
