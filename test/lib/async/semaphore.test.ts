import { expect, test } from "bun:test";
import { CallGate } from "../../../src/lib/async/semaphore.ts";
import { quiet } from "../../support/manual-clock.ts";

test("grants weighted requests in FIFO order, and runs an oversized request alone", async () => {
  const semaphore = new CallGate(10);
  const log: string[] = [];
  const enter = (name: string, places: number, signal = new AbortController().signal) =>
    semaphore.enter(signal, places).then((isIn) => log.push(`${name} ${isIn ? "in" : "gave up"}`));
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
  semaphore.leave(4);
  await expectNext();
  // The waiters after it fit within the capacity.
  cancelled.abort();
  await expectNext("c gave up", "d in", "e in");
  semaphore.leave(6);
  semaphore.leave(3);
  await expectNext();
  semaphore.leave();
  await expectNext("all in");
  semaphore.leave(11);
  await expectNext("last in");
});
