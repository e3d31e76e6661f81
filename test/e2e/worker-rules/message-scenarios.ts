/** The scenarios in which a handler takes the next jobs of its key with `next`. See `scenarios.ts`. */
import { TAKING_MS_MAX } from "../../../src/services/queues/workflows/messages/taking-times.ts";
import { serverError } from "./injector.ts";
import type { Action, Scenario } from "./scenario.ts";

const HOUR_MS = 3_600_000;
const ORDERED = { ordered: true };
const UNREAD = "has returned without reading job";
const TURNS = [..."abcdefgh"];
const CHARGE: Action = { do: "step", name: "charge" };
const NIGHT: Action = { do: "sleep", name: "night", ms: HOUR_MS };

function next(name: string, ms: number | string = 0): Extract<Action, { do: "next" }> {
  return { do: "next", name, ms };
}

/** The first delivery performs `before`, and snoozes. All others perform `after`. */
function deployment(before: readonly Action[], after: readonly Action[]): Action {
  const inOrder = (body: readonly Action[]): Action => ({ do: "catch and rethrow", body });
  return { do: "change", before: inOrder([...before, { do: "snooze once" }]), after: inOrder(after) };
}

/** The job must die of this mistake in its first delivery, and its message must run by itself. */
function mistake(name: string, handler: readonly Action[], error: string): Scenario {
  return { name, handler, messages: ["a"], expected: { job: "dead", deliveries: 2, notes: "a", error } };
}

const TAKING: readonly Scenario[] = [
  {
    name: "a timeout of 0 takes what is there, in order, and what is left runs by itself",
    messages: ["a", "b", "c"],
    handler: [next("first"), next("second")],
    expected: { job: "succeeded", notes: "took a, took b, c", reported: "" },
  },
  {
    name: "it times out if no message comes",
    handler: [next("first", 50)],
    expected: { job: "succeeded", notes: "timeout", reported: "" },
  },
  {
    name: "a replay gets the same messages",
    messages: ["a"],
    handler: [next("first", HOUR_MS), next("second"), NIGHT],
    expected: { job: "succeeded", deliveries: 2, notes: "took a, timeout, took a, timeout" },
  },
  {
    name: "a worker of many queues takes messages",
    options: { hasUrgentQueue: true },
    messages: ["a"],
    handler: [next("first", HOUR_MS)],
    expected: { job: "succeeded", notes: "took a" },
  },
  {
    name: "a step may have the same name, and a name may have 248 characters",
    messages: ["a"],
    handler: [{ do: "step", name: "x".repeat(248) }, next("x".repeat(248))],
    expected: { job: "succeeded", notes: "took a" },
  },
  {
    name: "an invalid message is declined with a warning, and holds up those behind it",
    messages: ["a", "b"],
    handler: [{ ...next("first"), rejects: "a" }],
    expected: { job: "succeeded", notes: "timeout, a, b", reported: "warning" },
  },
  {
    name: "a taken message that a later delivery rejects fails the attempt, whatever the handler catches",
    messages: ["a"],
    handler: [{ do: "swallow", body: [{ do: "change", before: next("first"), after: { ...next("first"), rejects: "a" } }] }, NIGHT],
    expected: { job: "dead", notes: "took a", error: "invalid message" },
  },
  {
    name: "a taken message that has not been read goes to a renamed next, ahead of later ones",
    messages: ["a", "b"],
    handler: [{ do: "change", before: next("first"), after: next("renamed") }, { do: "snooze once" }],
    expected: { job: "succeeded", deliveries: 3, notes: "took a, took a, b" },
  },
  {
    name: "a next whose message has gone to an added next takes the following one",
    messages: ["a", "b"],
    handler: [{ do: "change", before: { do: "note", text: "old" }, after: next("added") }, next("first"), { do: "snooze once" }],
    expected: { job: "succeeded", deliveries: 2, notes: "old, took a, took a, took b" },
  },
  ...(["sleep", "wait", "call"] as const).map((loser) => ({
    name: `it may follow a race whose ${loser} has lost and is still open, also in a replay`,
    messages: ["a"],
    handler: [{ do: "leave a loser", loser, ms: HOUR_MS, sequel: [next("first", HOUR_MS), CHARGE, { do: "snooze once" }] }] as const,
    expected: { job: "succeeded", notes: "took a, took a" },
  })),
  {
    name: "the end of a race's loser does not disturb it",
    handler: [{ do: "leave a loser", loser: "sleep", ms: 500, sequel: [next("first", 1500)] }],
    expected: { job: "succeeded", notes: "timeout" },
  },
  {
    name: "a job does not succeed with a taken message that no delivery is known to have read",
    messages: ["a"],
    handler: [CHARGE, { do: "change", before: next("first"), after: { do: "note", text: "changed" } }, { do: "snooze once" }],
    expected: { job: "dead", deliveries: 2, notes: "took a, changed", error: UNREAD },
  },
  {
    name: "a deployment may remove a next whose message has been read",
    messages: ["a"],
    handler: [{ do: "change", before: next("first"), after: { do: "note", text: "changed" } }, CHARGE, { do: "snooze once" }],
    expected: { job: "succeeded", deliveries: 2, notes: "took a, changed" },
  },
  {
    name: "a stopping worker takes one message, and leaves the others to the next worker",
    messages: ["a", "b"],
    handler: [{ do: "stop the worker" }, { do: "pause", ms: 500 }, next("first"), next("second")],
    expected: { job: "ready", notes: "took a", reported: "" },
  },
  {
    name: "a job that has been taking messages for a while lets a job of another key run",
    settings: { ordered: true, fair: true },
    options: { concurrency: 1 },
    messages: ["a", "b"],
    handler: [
      next("first"),
      {
        do: "step",
        name: "reply",
        body: [
          { do: "send", to: "own", handler: [{ do: "note", text: "other" }] },
          { do: "pause", ms: TAKING_MS_MAX + 100 },
        ],
      },
      next("second"),
    ],
    expected: { job: "succeeded", notes: "took a, other, took a, took b", reported: "" },
  },
  {
    // Nothing else restarts the timeout, because the job never has to wait.
    name: "each message gives the handler its whole timeout",
    options: { timeoutMs: 30_000 },
    messages: TURNS,
    handler: TURNS.flatMap((turn): Action[] => [next(turn), { do: "pause", ms: 4000 }]),
    expected: { job: "succeeded", deliveries: 1 },
  },
  {
    name: "a job that has lost its lease takes nothing",
    messages: ["a"],
    handler: [CHARGE, { do: "cancel the job" }, next("first")],
    expected: { job: "cancelled", notes: "a" },
  },
  {
    name: "a take is repeated after a 503",
    messages: ["a", "b"],
    failure: { request: "take", fault: serverError(503, "unavailable"), times: 2 },
    handler: [next("first")],
    expected: { job: "succeeded", notes: "took a, b" },
  },
  {
    name: "a take whose response is lost takes one message",
    messages: ["a", "b"],
    failure: { request: "take", fault: { kind: "lose-answer" }, times: 1 },
    handler: [next("first")],
    expected: { job: "succeeded", notes: "took a, b" },
  },
];

const SHIP: Action = { do: "step", name: "ship" };
const DEBOUNCE = [next("first"), next("second"), next("third")];

const SKIPPED: readonly Scenario[] = [
  {
    name: "a handler that uses no step does not succeed with an unread message",
    messages: ["a"],
    handler: [deployment([next("first")], [])],
    expected: { job: "dead", deliveries: 2, error: UNREAD },
  },
  {
    name: "a handler that uses no step succeeds if a step has followed its messages",
    messages: ["a", "b"],
    handler: [deployment([...DEBOUNCE, CHARGE], [])],
    expected: { job: "succeeded", deliveries: 2, reported: "" },
  },
  {
    name: "a skipped message is not handled if only waits have followed it",
    messages: ["a", "b"],
    handler: [CHARGE, deployment(DEBOUNCE, [])],
    expected: { job: "dead", deliveries: 2, error: "branches on the time" },
  },
  {
    name: "a skipped message is not handled by the steps that run without it",
    messages: ["a", "b"],
    handler: [deployment(DEBOUNCE, [CHARGE, SHIP])],
    expected: { job: "dead", deliveries: 2, error: UNREAD },
  },
  {
    name: "skipped messages that only waits have followed go to renamed calls, in order",
    messages: ["a", "b"],
    handler: [deployment(DEBOUNCE, [next("new first"), next("new second"), CHARGE])],
    expected: { job: "succeeded", deliveries: 2, notes: "took a, took b, timeout, took a, took b" },
  },
  {
    name: "skipped messages keep their order behind an added next",
    messages: ["a", "b"],
    handler: [deployment([next("first"), next("second")], [next("added"), next("first"), next("second")])],
    expected: { job: "succeeded", deliveries: 2, notes: "took a, took b, took a, took b, timeout" },
  },
  {
    name: "a message that goes to a renamed next is not answered by the stored step of an earlier one",
    messages: ["a", "b"],
    handler: [deployment([next("first"), CHARGE, next("second")], [next("renamed"), CHARGE])],
    expected: { job: "dead", deliveries: 2, effects: 1, error: "was stored before job" },
  },
];

const MISTAKES: readonly Scenario[] = [
  ...(["step", "sleep", "timer", "nothing"] as const).map((beside) =>
    mistake(`one that is left open beside ${beside} takes nothing`, [{ do: "misuse next", beside }], "await next at once and alone"),
  ),
  mistake("one inside a step takes nothing", [{ do: "step", name: "ask", body: [next("first")] }], "between steps"),
  mistake("a name that is too long is a mistake", [next("x".repeat(249))], "1 to 248 characters"),
  mistake("an empty name is a mistake", [next("")], "1 to 248 characters"),
  mistake("a timeout that is not a number is a mistake", [next("first", "soon")], "soon"),
  mistake("no catch hides a mistake", [{ do: "swallow", body: [next("")] }], "1 to 248 characters"),
  {
    name: "a repeated name is a mistake",
    messages: ["a", "b"],
    handler: [next("first"), next("first")],
    expected: { job: "dead", notes: "took a, b", error: "is used twice; in a loop, add the number of the turn" },
  },
  {
    name: "it needs an ordered queue",
    settings: {},
    handler: [next("first")],
    expected: { job: "dead", deliveries: 1, error: "is not ordered; create the queue with ordered" },
  },
  {
    name: "it needs a key",
    hasNoKey: true,
    handler: [next("first")],
    expected: { job: "dead", deliveries: 1, error: "it has none; send each job with a key" },
  },
];

export const MESSAGE_SCENARIOS: readonly Scenario[] = [...TAKING, ...SKIPPED, ...MISTAKES].map((scenario) => ({
  settings: ORDERED,
  ...scenario,
  name: `next: ${scenario.name}`,
}));
