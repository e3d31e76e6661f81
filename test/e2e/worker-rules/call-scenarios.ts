/** Scenarios of `call` and `callEach`. The children go to their parent's queue, so the same worker runs them. */
import type { Action, Scenario } from "./scenario.ts";

const WORK: readonly Action[] = [{ do: "step", name: "work" }];
const BILL = { do: "call", name: "bill", handler: WORK } as const;
const callEach = (...counts: number[]): Action => ({ do: "call each", name: "each", handler: WORK, counts });
const refused = (error: string): Scenario["expected"] => ({ job: "dead", deliveries: 1, effects: 0, error });

export const CALL_SCENARIOS: readonly Scenario[] = [
  {
    name: "call: the default ids have the parent's reference, the digest, the name and the number among equal children",
    options: { concurrency: 1 },
    handler: [{ do: "call each", name: "größe", handler: [{ do: "note the id" }], counts: [2] }],
    expected: { job: "succeeded", notes: "PARENT acf8bed02f71 größe 0, PARENT acf8bed02f71 größe 1, [done done]", reported: "" },
  },
  {
    name: "call: a handler goes on after it has caught its child's death",
    handler: [{ do: "swallow", body: [{ ...BILL, handler: [{ do: "throw" }] }] }, ...WORK],
    expected: { job: "succeeded", effects: 1, reported: "failure, failure" },
  },
  {
    name: "call: a death that is not caught fails each attempt, and sends no other child",
    handler: [{ ...BILL, handler: [...WORK, { do: "throw" }] }],
    expected: { job: "dead", effects: 1, error: "declined", reported: "failure, failure, failure, failure" },
  },
  {
    name: "call: a cancelled child is among the ends",
    handler: [{ do: "call each", name: "each", handler: [{ do: "cancel the job" }], counts: [1] }],
    expected: { job: "succeeded", notes: "[removed]" },
  },
  {
    name: "call: within a step, and with the longest name",
    handler: [{ do: "step", name: "outer", body: [{ ...BILL, name: "語".repeat(240) }] }],
    expected: { job: "succeeded", notes: "done", reported: "" },
  },
  {
    name: "call: no child is sent after a step has failed",
    handler: [{ do: "swallow", body: [{ do: "step", name: "ship", body: [{ do: "throw" }] }] }, BILL],
    expected: { job: "dead", deliveries: 2 },
  },
  { name: "call: an empty list does not sleep", handler: [callEach(0)], expected: { job: "succeeded", deliveries: 1, notes: "[]" } },
  ...[callEach(2, 1), callEach(1, 0), callEach(0, 1)].map(
    (call, index): Scenario => ({
      name: `call: a list of another length is a mistake, case ${index + 1}`,
      handler: [call, { do: "snooze once" }],
      expected: { job: "dead", error: "compute the list in a step" },
    }),
  ),
  { name: "call: too many children", handler: [callEach(10_001)], expected: refused("the limit is 10000") },
  { name: "call: a name that is too long", handler: [{ ...BILL, name: "😀".repeat(121) }], expected: refused("use at most 240") },
  { name: "call: a reserved name", handler: [{ ...BILL, name: "bill (redriven 1)" }], expected: refused("reserved") },
  { name: "call: a missing queue", handler: [{ ...BILL, queue: "missing" }], expected: { ...refused("missing"), worker: "returns" } },
  {
    name: "call: the parent's key in an ordered queue",
    settings: { ordered: true },
    handler: [{ ...BILL, key: "customer" }],
    expected: refused("each would wait for the other"),
  },
];
