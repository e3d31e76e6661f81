import { expect, test } from "bun:test";
import { DATABASE_CLOCK_JUMP_MS } from "../../../src/lib/limits.ts";
import { DATABASE_CLOCK_STEADY_MS, DatabaseClock } from "../../../src/metadata/membership/database-clock.ts";
import { ManualClock } from "../../support/manual-clock.ts";

/** Database time minus monotonic time. */
const OFFSET_MS = 1_760_000_000_000;

/** One that has had an answer, 2 ms under way. */
async function steadyClock() {
  const clock = new ManualClock();
  const database = new DatabaseClock(clock);
  /** An answer that the database gives `awayMs` after its call, and which is taken in `backMs` later. */
  const answer = async (awayMs: number, backMs: number, stepMs = 0): Promise<void> => {
    const sentMs = clock.monotonicMs();
    await clock.advance(awayMs);
    const databaseMs = OFFSET_MS + stepMs + clock.monotonicMs();
    await clock.advance(backMs);
    database.observe(databaseMs, sentMs);
  };
  const errorMs = (): number => database.nowMs() - (OFFSET_MS + clock.monotonicMs());
  await answer(1, 1);
  return { clock, database, answer, errorMs };
}

test("an answer that a paused process takes in late does not move the estimate", async () => {
  const { answer, errorMs, database } = await steadyClock();
  await answer(1, 10_000);
  expect(Math.abs(errorMs())).toBeLessThanOrEqual(2);
  await answer(10_000, 1);
  expect(Math.abs(errorMs())).toBeLessThanOrEqual(2);
  expect(database.isSteady).toBe(true);
});

test("a first answer that was long under way is corrected by the next, which is no step of the clock", async () => {
  const clock = new ManualClock();
  const database = new DatabaseClock(clock);
  const sentMs = clock.monotonicMs();
  await clock.advance(10_000);
  database.observe(OFFSET_MS + sentMs, sentMs);
  const againMs = clock.monotonicMs();
  await clock.advance(2);
  database.observe(OFFSET_MS + againMs + 1, againMs);
  expect(Math.abs(database.nowMs() - (OFFSET_MS + clock.monotonicMs()))).toBeLessThanOrEqual(2);
  expect(database.isSteady).toBe(true);
});

test("a step of the database's clock is followed, and nothing is steady for a while", async () => {
  const { clock, database, answer, errorMs } = await steadyClock();
  const stepMs = 2 * DATABASE_CLOCK_JUMP_MS;
  expect(database.steppedAtMs).toBe(0);
  await answer(1, 1, stepMs);
  expect(Math.abs(errorMs() - stepMs)).toBeLessThanOrEqual(2);
  expect(database.isSteady).toBe(false);
  const steppedAtMs = database.nowMs();
  expect(database.steppedAtMs).toBe(steppedAtMs);
  await clock.advance(DATABASE_CLOCK_STEADY_MS);
  await answer(1, 1, stepMs);
  expect(database.isSteady).toBe(true);
  expect(database.steppedAtMs).toBe(steppedAtMs);
  // Set right again: a time that was a mistake holds nothing back.
  await answer(1, 1);
  expect(database.steppedAtMs).toBe(database.nowMs());
});
