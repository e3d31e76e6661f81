import { expect, mock, test } from "bun:test";
import { getEventListeners } from "node:events";
import { Wakeup } from "../../../src/lib/async/wakeup.ts";
import { ManualClock } from "../../support/manual-clock.ts";

test("the first wake decides the value, even before the wait", async () => {
  using wakeup = new Wakeup<string>(new AbortController().signal);
  wakeup.wakeWith("first");
  wakeup.wake();
  expect(await wakeup.wait(new ManualClock(), 1000)).toBe("first");
});

test("a wait ends with null at its timeout", async () => {
  const clock = new ManualClock();
  using wakeup = new Wakeup(new AbortController().signal);
  const waiting = wakeup.wait(clock, 1000);
  await clock.advance(999);
  expect(Bun.peek.status(waiting)).toBe("pending");
  await clock.advance(1);
  expect(await waiting).toBeNull();
});

test.each(["before", "during"])("an abort %s an endless wait ends it with null", async (moment) => {
  const clock = new ManualClock();
  const controller = new AbortController();
  if (moment === "before") controller.abort();
  using wakeup = new Wakeup(controller.signal);
  const waiting = wakeup.wait(clock, Number.POSITIVE_INFINITY);
  expect(clock.timerCount).toBe(0);
  controller.abort();
  expect(await waiting).toBeNull();
});

test("disposal removes the timer and the listener, and tells the owner", () => {
  const clock = new ManualClock();
  const { signal } = new AbortController();
  const onDispose = mock();
  const wakeup = new Wakeup(signal, onDispose);
  void wakeup.wait(clock, 1000);
  expect([clock.timerCount, getEventListeners(signal, "abort").length]).toEqual([1, 1]);
  wakeup[Symbol.dispose]();
  expect([clock.timerCount, getEventListeners(signal, "abort").length]).toEqual([0, 0]);
  expect(onDispose).toHaveBeenCalledTimes(1);
});
