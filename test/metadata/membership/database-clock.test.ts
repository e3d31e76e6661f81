import { expect, test } from "bun:test";
import { DATABASE_CLOCK_JUMP_MS } from "../../../src/domain/limits.ts";
import { DATABASE_CLOCK_STEADY_MS, DatabaseClock } from "../../../src/metadata/membership/database-clock.ts";
import { ManualClock } from "../../support/manual-clock.ts";

/** Database time minus monotonic time. */
const OFFSET_MS = 1_760_000_000_000;

/** A database clock that has had one reading, with a 2 ms round trip. */
async function steadyClock() {
  const clock = new ManualClock();
  const database = new DatabaseClock(clock);
  /** Simulates a reading whose request takes `requestMs` and whose response takes `responseMs`. */
  const read = async (requestMs: number, responseMs: number, stepMs = 0): Promise<void> => {
    const sentMs = clock.monotonicMs();
    await clock.advance(requestMs);
    const databaseMs = OFFSET_MS + stepMs + clock.monotonicMs();
    await clock.advance(responseMs);
    database.observe(databaseMs, sentMs);
  };
  const errorMs = (): number => database.nowMs() - (OFFSET_MS + clock.monotonicMs());
  await read(1, 1);
  return { clock, database, read, errorMs };
}

test("a reading delayed by a process pause does not move the estimate", async () => {
  const { read, errorMs, database } = await steadyClock();
  await read(1, 10_000);
  expect(Math.abs(errorMs())).toBeLessThanOrEqual(2);
  await read(10_000, 1);
  expect(Math.abs(errorMs())).toBeLessThanOrEqual(2);
  expect(database.isSteady).toBe(true);
});

test("a slow first reading is corrected by the next one without counting as a jump", async () => {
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

test("the estimate follows a jump of the database clock and is unsteady for a while", async () => {
  const { clock, database, read, errorMs } = await steadyClock();
  const stepMs = 2 * DATABASE_CLOCK_JUMP_MS;
  expect(database.steppedAtMs).toBe(0);
  await read(1, 1, stepMs);
  expect(Math.abs(errorMs() - stepMs)).toBeLessThanOrEqual(2);
  expect(database.isSteady).toBe(false);
  const steppedAtMs = database.nowMs();
  expect(database.steppedAtMs).toBe(steppedAtMs);
  await clock.advance(DATABASE_CLOCK_STEADY_MS);
  await read(1, 1, stepMs);
  expect(database.isSteady).toBe(true);
  expect(database.steppedAtMs).toBe(steppedAtMs);
  // When the clock is corrected, the jump time moves back with it instead of staying in the future.
  await read(1, 1);
  expect(database.steppedAtMs).toBe(database.nowMs());
});

test("time that the clock skips does not make earlier timestamps older", async () => {
  const { clock, database, read } = await steadyClock();
  const ageMs = 3_600_000;
  const stampedMs = database.nowMs();
  expect(database.timeAgoMs(ageMs)).toBe(stampedMs - ageMs);
  // More jumps than are remembered separately.
  for (let days = 1; days <= 100; days++) await read(1, 1, days * 86_400_000);
  await clock.advance(ageMs - 1000);
  expect(database.timeAgoMs(ageMs)).toBeLessThan(stampedMs);
  await clock.advance(2000);
  expect(database.timeAgoMs(ageMs)).toBeGreaterThan(stampedMs);
  await clock.advance(DATABASE_CLOCK_STEADY_MS);
  expect(database.timeAgoMs(ageMs)).toBe(database.nowMs() - ageMs);
});
