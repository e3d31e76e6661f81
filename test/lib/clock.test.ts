import { describe, expect, test } from "bun:test";
import { POLL_TICK_MS, SharedTicks, systemClock } from "../../src/lib/clock.ts";
import { ManualClock } from "../support/manual-clock.ts";

async function startAt(offsetMs: number) {
  const clock = new ManualClock();
  await clock.advance(POLL_TICK_MS - (clock.monotonicMs() % POLL_TICK_MS));
  const originMs = clock.monotonicMs();
  await clock.advance(offsetMs);
  return { clock, ticks: new SharedTicks(clock), elapsedMs: () => clock.monotonicMs() - originMs };
}

describe("SharedTicks", () => {
  test("polls that end in the same tick share one timer, and none is late", async () => {
    const { clock, ticks, elapsedMs } = await startAt(30);
    const times: number[] = [];
    const record = () => void times.push(elapsedMs());
    for (const delayMs of [500, 500, 700]) ticks.schedule(delayMs, record);
    expect(clock.timerCount).toBe(1);
    ticks.schedule(1000, record);
    await clock.advance(1000);
    expect(times).toEqual([500, 500, 500, 1000]);
  });

  test("cancelling the last poll of a tick cancels its timer", async () => {
    const { clock, ticks } = await startAt(0);
    const [first, second] = [ticks.schedule(500, () => {}), ticks.schedule(500, () => {})];
    first.cancel();
    first.cancel();
    expect(clock.timerCount).toBe(1);
    second.cancel();
    expect(clock.timerCount).toBe(0);
  });

  test("a poll can cancel another one of the same tick", async () => {
    const { clock, ticks } = await startAt(0);
    const calls: string[] = [];
    ticks.schedule(500, () => second.cancel());
    const second = ticks.schedule(500, () => calls.push("second"));
    ticks.schedule(500, () => calls.push("third"));
    await clock.advance(500);
    expect(calls).toEqual(["third"]);
  });

  test("a timer that fires early does not make a loop run twice in one tick", async () => {
    const { clock } = await startAt(0);
    const ticks = new SharedTicks({
      monotonicMs: () => clock.monotonicMs(),
      schedule: (delayMs, run) => clock.schedule(delayMs - 0.5, run),
    });
    let rounds = 0;
    const round = () => {
      rounds += 1;
      ticks.schedule(POLL_TICK_MS, round);
    };
    ticks.schedule(POLL_TICK_MS, round);
    await clock.advance(4.5 * POLL_TICK_MS);
    expect(rounds).toBe(4);
  });
});

test("the system clock runs short and long polls", async () => {
  const poll = (delayMs: number) => new Promise((resolve) => systemClock.schedule(delayMs, () => resolve(delayMs), "poll"));
  expect(await Promise.all([poll(1), poll(POLL_TICK_MS)])).toEqual([1, POLL_TICK_MS]);
});
