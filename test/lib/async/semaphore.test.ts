import { expect, test } from "bun:test";
import { Semaphore } from "../../../src/lib/async/semaphore.ts";
import { quiet } from "../../support/manual-clock.ts";

test("grants weighted requests in FIFO order, and runs an oversized request alone", async () => {
  const semaphore = new Semaphore(10);
  const log: string[] = [];
  const enter = (name: string, places: number, signal = new AbortController().signal) =>
    semaphore.acquire(signal, places).then((isIn) => log.push(`${name} ${isIn ? "in" : "gave up"}`));
  const expectNext = async (...lines: string[]) => {
    await quiet();
    expect(log.splice(0)).toEqual(lines);
  };
  const cancelled = new AbortController();
  for (const [name, places] of [
    ["a", 6],
    ["b", 4],
  ] as const)
    void enter(name, places);
  void enter("c", 8, cancelled.signal);
  void enter("d", 3);
  void enter("e", 1);
  void enter("all", 11);
  void enter("last", 1);
  await expectNext("a in", "b in");
  semaphore.release(4);
  await expectNext();
  // The waiters after it fit within the capacity.
  cancelled.abort();
  await expectNext("c gave up", "d in", "e in");
  semaphore.release(6);
  semaphore.release(3);
  await expectNext();
  semaphore.release();
  await expectNext("all in");
  semaphore.release(11);
  await expectNext("last in");
});
