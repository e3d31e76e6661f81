/** The work of a replay grows in proportion to the number of steps. */
import { expect, test } from "bun:test";
import { type KnownStep, resultOf, StepRecords } from "../../../src/client/queue/steps/core/step-records.ts";
import { ResultOrder } from "../../../src/client/queue/steps/scheduling/result-order.ts";

/** Replays steps that each had a nested step, and returns how often the `seen` of a record was read. */
async function countReadsInReplay(stepCount: number): Promise<number> {
  const records = new StepRecords();
  for (let number = 0; number < stepCount; number++) {
    records.add({ type: "step", name: `inner ${number}`, seen: 2 * number, outer: `step ${number}`, atMs: 0 });
    records.add({ type: "step", name: `step ${number}`, seen: 2 * number, atMs: 0 });
  }
  let readCount = 0;
  for (const operation of records.operations) {
    const { seen } = operation;
    const get = (): number | undefined => {
      readCount += 1;
      return seen;
    };
    Object.defineProperty(operation, "seen", { get });
  }
  const order = new ResultOrder(
    records,
    () => {},
    () => false,
  );
  for (let number = 0; number < stepCount; number++) {
    order.noteOperation(`step ${number}`);
    await order.waitUntilReturnable(resultOf(records.find("value", `step ${number}`) as KnownStep));
  }
  return readCount;
}

test("a replay looks at each record only a few times", async () => {
  expect(await countReadsInReplay(200)).toBeLessThan(200 * 20);
});

test("a replay of concurrent steps compares each result only a few times, and returns them in the order of their records", async () => {
  const records = new StepRecords();
  const order = new ResultOrder(
    records,
    () => {},
    () => false,
  );
  const returned: number[] = [];
  let readCount = 0;
  const replay = async (index: number) => {
    const get = () => {
      readCount += 1;
      return index;
    };
    order.noteOperation(`step ${index}`);
    const result = resultOf(records.find("value", `step ${index}`) as KnownStep);
    await order.waitUntilReturnable(Object.defineProperty(result, "resultIndex", { get }));
    returned.push(index);
  };
  const indexes = Array.from({ length: 200 }, (_, index) => index);
  for (const index of indexes) records.add({ type: "step", name: `step ${index}`, seen: 0, atMs: 0 });
  await Promise.all(indexes.toReversed().map(replay));
  expect(returned).toEqual(indexes);
  expect(readCount).toBeLessThan(200 * 30);
});

test("one later record shows that the result of an early call has been used", () => {
  const records = new StepRecords();
  records.add({ type: "call", name: "bill", value: { queue: "bills", refs: ["ref"] }, seen: 0, atMs: 0 });
  records.add({ type: "ended", name: "bill", value: { index: 0, end: { type: "result", value: 1 } }, atMs: 0 });
  for (let seen = 2; seen < 200; seen++) records.add({ type: "step", name: `step ${seen}`, seen, atMs: 0 });
  const examined: string[] = [];
  expect(records.mayDependOn({ name: "bill" }, ({ name }) => examined.push(name) === 0)).toBe(true);
  expect(examined).toEqual(["step 199"]);
  expect(records.mayDependOn({ name: "bill" }, () => true)).toBe(false);
});
