/** The scenarios for the priority of a child. See `scenarios.ts`. */
import type { Action, Scenario } from "./scenario.ts";

const FAIR = { fair: true };
const NOTE: Action = { do: "note the priority" };
const CALL = { do: "call", name: "bill", handler: [NOTE] } as const;
/** The second queue lacks `fair`. */
const WITH_PLAIN_QUEUE = { hasUrgentQueue: true };

export const PRIORITY_SCENARIOS: readonly Scenario[] = [
  {
    name: "job priority: a child and a grandchild inherit it",
    settings: FAIR,
    priority: -7,
    handler: [{ ...CALL, handler: [{ ...CALL, handler: [NOTE] }] }],
    expected: { job: "succeeded", notes: "-7 (header -7), done, done" },
  },
  {
    name: "job priority: a child's own replaces its parent's",
    settings: FAIR,
    priority: 5,
    handler: [{ ...CALL, priority: 100 }],
    expected: { job: "succeeded", notes: "100 (header 100), done" },
  },
  {
    name: "job priority: a child's 0 replaces its parent's, and needs no header",
    settings: FAIR,
    priority: 5,
    handler: [{ ...CALL, priority: 0 }],
    expected: { job: "succeeded", notes: "0 (header none), done" },
  },
  {
    name: "job priority: the child of a job without one has no header",
    settings: FAIR,
    handler: [CALL],
    expected: { job: "succeeded", notes: "0 (header none), done" },
  },
  {
    name: "job priority: the children of a list inherit it unless they have their own, and run in that order",
    settings: FAIR,
    options: { concurrency: 1 },
    priority: 5,
    handler: [
      { do: "call each", name: "bill", lists: [[{ value: [NOTE], priority: 0 }, { value: [NOTE] }, { value: [NOTE], priority: 9 }]] },
    ],
    expected: { job: "succeeded", notes: "9 (header 9), 5 (header 5), 0 (header none), [done done done]" },
  },
  {
    name: "job priority: a queue without fair takes an inherited one",
    settings: FAIR,
    options: WITH_PLAIN_QUEUE,
    priority: 5,
    handler: [{ ...CALL, isUrgent: true }],
    expected: { job: "succeeded", notes: "5 (header 5), done" },
  },
  {
    name: "job priority: a queue without fair takes a child's 0",
    settings: FAIR,
    options: WITH_PLAIN_QUEUE,
    priority: 5,
    handler: [{ ...CALL, isUrgent: true, priority: 0 }],
    expected: { job: "succeeded", notes: "0 (header none), done" },
  },
  {
    name: "job priority: a queue without fair refuses a child's own, even if it equals the parent's",
    settings: FAIR,
    options: WITH_PLAIN_QUEUE,
    priority: 5,
    handler: [{ ...CALL, isUrgent: true, priority: 5 }],
    expected: { job: "dead", deliveries: 2, error: "fair", notes: "", urgentJobsLeft: 0 },
  },
  {
    name: "job priority: one that is out of range is a mistake in the call",
    settings: FAIR,
    handler: [{ ...CALL, priority: 101 }],
    expected: { job: "dead", deliveries: 1, error: "-100 to 100", notes: "" },
  },
];
