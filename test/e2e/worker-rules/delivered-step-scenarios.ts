/** The steps that come with a message replace the worker's first read, but only within 100 ms of the message's arrival. */
import type { Action, Scenario } from "./scenario.ts";

const LATE: Action = { do: "pause", ms: 150 };
const CHARGE: Action = { do: "step", name: "charge" };

/** The runner wakes a job that sleeps. */
function sleeps(count: number): Action[] {
  return Array.from({ length: count }, (_, night) => ({ do: "sleep", name: `night ${night}`, ms: 3_600_000 }));
}

export const DELIVERED_STEP_SCENARIOS: readonly Scenario[] = [
  {
    // A busy machine can make any one delivery late, so the job has many.
    name: "a handler that begins with a step replays the delivered steps without a read",
    handler: [CHARGE, ...sleeps(8)],
    options: { sleepAfterMs: 0 },
    expected: { job: "succeeded", deliveries: 9, effects: 1, hasSavedRead: true },
  },
  {
    name: "a handler that comes late to its first step ignores the delivered steps",
    handler: [LATE, CHARGE, ...sleeps(1)],
    options: { sleepAfterMs: 0 },
    expected: { job: "succeeded", deliveries: 2, effects: 1, hasSavedRead: false },
  },
  {
    name: "steps that are too large to be delivered are read",
    handler: [{ ...CHARGE, value: { kind: "text", bytes: 20_000 } }, ...sleeps(1)],
    expected: { job: "succeeded", deliveries: 2, effects: 1 },
  },
];
