import { expect, test } from "bun:test";
import { WalReadAhead } from "../../../src/engine/recovery/wal-prefetch.ts";
import { TAKEOVER_READS_MAX } from "../../../src/engine/recovery/wal-takeover.ts";
import { InvariantError } from "../../../src/lib/assert.ts";
import { PicoError } from "../../../src/lib/errors.ts";
import { hastyClock, MemoryWal, OWNER, seededRandom, segmentBytes, TAKER, turn } from "../wal/wal-fixtures.ts";

const SUSPECT = { name: OWNER, committedNumber: 0 };
const SEGMENTS = 3 * TAKEOVER_READS_MAX;

function setUp() {
  const store = new MemoryWal();
  for (let number = 1; number <= SEGMENTS; number++) store.of(OWNER).set(number, segmentBytes(number, "b", { durableNumber: number - 1 }));
  const fatal: unknown[] = [];
  return { store, fatal, ahead: new WalReadAhead({ store, clock: hastyClock, random: seededRandom(1) }, (error) => fatal.push(error)) };
}

test("what was read is handed over once, and for its own registration alone", async () => {
  const { ahead } = setUp();
  ahead.turnTo(SUSPECT);
  await turn();
  ahead.turnTo(SUSPECT);
  expect(ahead.take(TAKER)).toBeNull();
  expect(ahead.take(OWNER)?.takeDurable(1)?.bytes).toBeInstanceOf(Uint8Array);
  expect(ahead.take(OWNER)).toBeNull();
});

test("of a node that is heard of again no more is read, and nothing is kept", async () => {
  const { store, ahead } = setUp();
  const reads: number[] = [];
  store.beforeRead = (number) => {
    if (reads.push(number) === 3) ahead.turnTo(null);
  };
  ahead.turnTo(SUSPECT);
  await turn();
  expect([reads, ahead.take(OWNER)]).toEqual([[1, 2, 3], null]);
});

test("of its errors only a broken invariant ends the node", async () => {
  const broken = new InvariantError("broken");
  const { store, ahead, fatal } = setUp();
  for (const error of [new PicoError("incompatible", "newer"), broken]) {
    store.beforeList = () => Promise.reject(error);
    ahead.turnTo(SUSPECT);
    await turn();
    ahead.turnTo(null);
  }
  expect(fatal).toEqual([broken]);
});
