import { expect, test } from "bun:test";
import { CallGate } from "../../../src/lib/async/semaphore.ts";
import { quiet } from "../../support/manual-clock.ts";

test("calls that take several places pass in their order, and one that wants more than there are passes alone", async () => {
  const gate = new CallGate(10);
  const log: string[] = [];
  const enter = (name: string, places: number, signal = new AbortController().signal) =>
    gate.enter(signal, places).then((isIn) => log.push(`${name} ${isIn ? "in" : "gave up"}`));
  const expectNext = async (...lines: string[]) => {
    await quiet();
    expect(log.splice(0)).toEqual(lines);
  };
  const impatient = new AbortController();
  for (const [name, places] of [
    ["a", 6],
    ["b", 4],
  ] as const)
    void enter(name, places);
  void enter("c", 8, impatient.signal);
  void enter("d", 3);
  void enter("e", 1);
  void enter("all", 11);
  void enter("last", 1);
  await expectNext("a in", "b in");
  gate.leave(4);
  await expectNext();
  // There was room for those behind it.
  impatient.abort();
  await expectNext("c gave up", "d in", "e in");
  gate.leave(6);
  gate.leave(3);
  await expectNext();
  gate.leave();
  await expectNext("all in");
  gate.leave(11);
  await expectNext("last in");
});
