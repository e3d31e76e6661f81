import { describe, expect, test } from "bun:test";
import { READS_PER_LINE_MIN, READS_PER_TURN_MAX, READS_PER_TURN_MIN, TurnQueue } from "../../../src/lib/async/turn-queue.ts";

/** A queue whose turns the test runs one by one, each after `turnMs` of other work. */
function startQueue(readers: number) {
  let nowMs = 0;
  const due: (() => void)[] = [];
  const served: number[] = [];
  const queue = new TurnQueue({ monotonicMs: () => nowMs, soon: (run) => void due.push(run) });
  const add = (reader: number, line: string | number | null = "busy") => queue.add({ serve: () => void served.push(reader) }, line);
  for (let reader = 0; reader < readers; reader++) add(reader);
  const runTurn = (turnMs: number): number => {
    const before = served.length;
    nowMs += turnMs;
    for (const run of due.splice(0)) run();
    return served.length - before;
  };
  return { add, due, served, runTurn };
}

describe("TurnQueue", () => {
  test("readers are served in the order in which they were woken", () => {
    const { add, due, served, runTurn } = startQueue(20);
    runTurn(0);
    for (let reader = 20; reader < 50; reader++) add(reader);
    expect(due).toHaveLength(1);
    while (due.length > 0) runTurn(0);
    expect(served).toEqual(Array.from({ length: 50 }, (_, reader) => reader));
  });

  test("turns grow while the node is busy, and shrink afterwards", () => {
    const { runTurn } = startQueue(5000);
    const lastOf = (turnMs: number) => Array.from({ length: 30 }, () => runTurn(turnMs)).at(-1);
    expect([lastOf(0.1), lastOf(5), lastOf(0.1)]).toEqual([READS_PER_TURN_MIN, READS_PER_TURN_MAX, READS_PER_TURN_MIN]);
  });

  test("the readers of hundreds of streams are served in one turn, also with several readers each", () => {
    const { add, due, runTurn } = startQueue(0);
    for (let reader = 0; reader < 500 * READS_PER_LINE_MIN; reader++) add(reader, reader % 500);
    expect([runTurn(0), due.length]).toEqual([500 * READS_PER_LINE_MIN, 0]);
  });

  test("readers without a line are served in one turn", () => {
    const { add, runTurn } = startQueue(0);
    for (let reader = 0; reader < 500; reader++) add(reader, null);
    expect(runTurn(0)).toBe(500);
  });

  test("a chat's reader does not wait behind the 5,000 of another stream, whose turns stay short", () => {
    const { add, served, runTurn } = startQueue(5000);
    add(-1, "chat");
    expect(runTurn(0)).toBe(READS_PER_TURN_MIN + 1);
    expect(served).toContain(-1);
  });

  test("the 1,000 readers of one stream get as many reads as hundreds of busy chats", () => {
    const { add, served, runTurn } = startQueue(1000);
    for (let turn = 0; turn < 4; turn++) {
      for (let chat = 0; chat < 250; chat++) add(-1, chat);
      expect(runTurn(0)).toBe(500);
    }
    expect(served.filter((reader) => reader >= 0)).toHaveLength(1000);
  });

  test("a line that never empties serves each reader once, in order", () => {
    const { add, served, runTurn } = startQueue(20);
    for (let reader = 20; reader < 2020; reader++) {
      add(reader);
      if (reader % READS_PER_TURN_MIN === 0) runTurn(0);
    }
    while (runTurn(0) > 0);
    expect(served).toEqual(Array.from({ length: 2020 }, (_, reader) => reader));
  });

  test("one stall does not lengthen the turns", () => {
    const { runTurn } = startQueue(100);
    expect([runTurn(1000), runTurn(0)]).toEqual([READS_PER_TURN_MIN, READS_PER_TURN_MIN]);
  });
});
