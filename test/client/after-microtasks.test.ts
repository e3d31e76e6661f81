import { expect, test } from "bun:test";
import { waitOfTurns } from "../../src/client/core/async/after-microtasks.ts";

test("only the calls of one turn share a wait, and each caller waits for all the turns", async () => {
  const wait = waitOfTurns(10);
  const waits = new Set();
  const countTurnsOfWait = async (startTurn: number) => {
    for (let turn = 0; turn < startTurn; turn++) await undefined;
    const waiting = wait();
    waits.add(waiting);
    let isOver = false;
    void waiting.then(() => {
      isOver = true;
    });
    let count = 0;
    for (; !isOver; count++) await undefined;
    return count;
  };
  const counts = await Promise.all([0, 0, 0, 4, 4, 9].map(countTurnsOfWait));
  expect(Math.min(...counts)).toBeGreaterThanOrEqual(10);
  expect(waits.size).toBe(3);
});
