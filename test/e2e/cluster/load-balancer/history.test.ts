/** The checks of the chaos test must notice what they are for. */
import { expect, test } from "bun:test";
import { History, type HistoryRules } from "./history.ts";

async function historyOfThree(rules: Partial<HistoryRules> = {}, isGraceful = true): Promise<History> {
  const history = new History("load", { writes: "retried", reader: "follower", pollMs: 0, ...rules }, () => ({
    name: "a fault",
    isGraceful,
  }));
  for (let count = 0; count < 3; count++) await history.write(async () => {});
  return history;
}

function problemsAfter(history: History, numbers: readonly number[]): string[] {
  for (const number of numbers) history.deliver(number, `offset ${number}`);
  return history.problems();
}

test.each([
  [[0, 1, 2], []],
  [[0, 2], ["load: 1 is lost"]],
  [[0, 2, 1], ["load: 1 follows 2"]],
  [[0, 1, 1, 2], ["load: 1 was delivered again during a fault"]],
])("a reader that gets %j has the problems %j", async (numbers, problems) => {
  expect(problemsAfter(await historyOfThree(), numbers)).toEqual(problems);
});

test("a job may run again only after a death or a freeze, and is never stored twice", async () => {
  expect(problemsAfter(await historyOfThree({ reader: "worker" }), [1, 0, 2, 1])).toHaveLength(1);
  const history = await historyOfThree({ reader: "worker" }, false);
  expect(problemsAfter(history, [1, 0, 2, 1])).toEqual([]);
  history.deliver(1, "offset 3");
  expect(history.problems()).toEqual(["load: 1 is stored both at offset 1 and at offset 3"]);
});

test("a second read must have each record that the live reader got, once", async () => {
  const history = await historyOfThree();
  history.checkStored([0, 1, 1]);
  expect(problemsAfter(history, [0, 1, 2])).toEqual(["load: in a second read, 1 is repeated", "load: in a second read, 2 is lost"]);
});

test("a failed write may be stored only if its outcome is unknown", async () => {
  const history = await historyOfThree();
  for (const isOutcomeUnknown of [true, false]) await history.write(() => Promise.reject({ isOutcomeUnknown }));
  expect(problemsAfter(history, [0, 1, 2, 3, 4])).toEqual(["load: 4 is stored, although it was rejected or never written"]);
});

test.each([
  ["plain", true, 1],
  ["plain", false, 0],
  ["retried", false, 1],
] as const)("a failed %s write, with isGraceful %p, counts as %i failures", async (writes, isGraceful, count) => {
  const history = await historyOfThree({ writes }, isGraceful);
  await history.write(() => Promise.reject(new Error("no response")));
  expect(history.failures).toHaveLength(count);
});
