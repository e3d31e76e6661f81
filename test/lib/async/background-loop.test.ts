import { expect, test } from "bun:test";
import { BackgroundLoop } from "../../../src/lib/async/background-loop.ts";
import { ManualClock, quiet } from "../../support/manual-clock.ts";
import { silentLog } from "../../support/silent-log.ts";

test("stats show the error of a failing loop and the stale last success of a hanging one", async () => {
  const clock = new ManualClock();
  let round = async () => {};
  const loop = new BackgroundLoop({
    name: "test",
    task: "a test",
    intervalMs: 1000,
    clock,
    logger: silentLog,
    round: () => round(),
    onFatal: () => {},
  });
  loop.start();
  await clock.advance(1500);
  expect(loop.loopStats).toMatchObject({ name: "test", intervalMs: 1000, lastSuccessMs: 1000, failures: 0 });
  round = () => Promise.reject(new Error("the disk is gone"));
  await clock.advance(2000);
  expect(loop.loopStats).toMatchObject({ lastSuccessMs: 1000, lastFailureMs: 3000, lastError: "the disk is gone", failures: 2 });
  round = async () => {};
  await clock.advance(1000);
  expect(loop.loopStats).toMatchObject({ lastSuccessMs: 4000, failures: 2 });
  const { promise, resolve } = Promise.withResolvers<void>();
  round = () => promise;
  await clock.advance(60_000);
  expect(loop.loopStats.lastSuccessMs).toBe(4000);
  resolve();
  await loop.stop();
});

test("wake() ends the pause, stop() ends the loop, and neither leaks a timer", async () => {
  const clock = new ManualClock();
  let rounds = 0;
  const loop = new BackgroundLoop({
    name: "test",
    task: "a test",
    intervalMs: 1000,
    clock,
    logger: silentLog,
    round: async () => {
      rounds += 1;
    },
    onFatal: () => {},
  });
  loop.start();
  await quiet();
  expect([rounds, clock.timerCount]).toEqual([1, 1]);
  loop.wake();
  await quiet();
  expect([rounds, clock.timerCount]).toEqual([2, 1]);
  await clock.advance(999);
  expect(rounds).toBe(2);
  await clock.advance(1);
  expect([rounds, clock.timerCount]).toEqual([3, 1]);
  await loop.stop();
  loop.wake();
  await clock.advance(5000);
  expect([rounds, clock.timerCount]).toEqual([3, 0]);
});
