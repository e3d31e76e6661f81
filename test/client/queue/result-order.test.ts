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
