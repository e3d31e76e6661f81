/** The scenarios for the options of a worker: its timeout, its hook, its `onError`, and several queues. See `scenarios.ts`. */
import type { Action, Scenario } from "./scenario.ts";

const TIMEOUT = { timeoutMs: 1000 };
const TIMES_OUT = { worker: "returns", job: "dead", error: "timed out" } as const;
/** Under a timeout, every stall of the machine can cost an attempt. */
const SPARE_ATTEMPTS = { attemptsMax: 30 };
/** The worker then waits for a handler that has timed out, so the ending shows what that has done. */
const ONE_AT_A_TIME = { concurrencyMax: 1 };

const CHARGE = { do: "step", name: "charge" } as const;
const REFUND: Action = { do: "step", name: "refund" };
const SLEEP: Action = { do: "sleep", name: "night", ms: 3_600_000 };
const HANG: Action = { do: "pause", ms: 3_600_000 };
const STOP: Action = { do: "stop the worker" };

const note = (text: string): Action => ({ do: "note", text });
const send = (to: "urgent" | "own", ...handler: Action[]): Action => ({ do: "send", to, handler });

const TIMEOUTS: readonly Scenario[] = [
  {
    name: "timeout: a hung handler fails its attempt, and frees its slot",
    options: TIMEOUT,
    // The worker keeps the job of such a handler for this long.
    settings: { leaseMs: 15_000 },
    handler: [HANG],
    expected: { ...TIMES_OUT, deliveries: 2, reported: "failure, failure" },
  },
  {
    name: "timeout: a hung handler does not block a stop",
    options: TIMEOUT,
    settings: { attemptsMax: 1 },
    handler: [STOP, HANG],
    expected: TIMES_OUT,
  },
  {
    name: "timeout: no step starts afterwards, and the result does not count",
    options: TIMEOUT,
    settings: { ...ONE_AT_A_TIME, attemptsMax: 1 },
    handler: [{ do: "await a failure" }, { do: "swallow", body: [CHARGE] }, note("returns")],
    expected: { ...TIMES_OUT, effects: 0, notes: "returns", reported: "failure" },
    exception: {
      language: "typescript",
      expected: { ...TIMES_OUT, effects: 0, notes: "", reported: "failure" },
      why: "the handler is left behind at its step, which never settles",
    },
  },
  {
    name: "timeout: a step that is running is still stored",
    options: TIMEOUT,
    settings: { ...ONE_AT_A_TIME, ...SPARE_ATTEMPTS },
    handler: [{ ...CHARGE, body: [{ do: "await a failure" }] }],
    expected: { job: "succeeded", effects: 1 },
  },
  {
    name: "timeout: a handler that has not noticed it succeeds if it returns",
    options: TIMEOUT,
    handler: [{ do: "await a failure" }, { do: "pause", ms: 200 }],
    expected: { job: "succeeded", deliveries: 1, hasResult: true },
  },
  {
    name: "timeout: it stays the error of a handler that throws afterwards",
    options: TIMEOUT,
    settings: { attemptsMax: 1 },
    handler: [{ do: "await a failure" }, { do: "throw" }],
    expected: { ...TIMES_OUT, reported: "failure" },
  },
  {
    name: "timeout: the pause before a sleep does not count",
    options: { ...TIMEOUT, sleepAfterMs: 1500 },
    settings: SPARE_ATTEMPTS,
    handler: [SLEEP],
    expected: { job: "succeeded" },
  },
  {
    name: "timeout: it ends a call that can be cancelled, and the hook sees it",
    options: { ...TIMEOUT, hook: "swallows" },
    settings: { ...ONE_AT_A_TIME, attemptsMax: 1 },
    handler: [{ do: "end with a cancellable call" }],
    expected: { ...TIMES_OUT, notes: "the hook saw an error" },
  },
  ...[ONE_AT_A_TIME, { keyConcurrencyMax: 1 }, { ordered: true }].map(
    (settings): Scenario => ({
      name: `timeout: the handler is told to stop, and under ${Object.keys(settings)} no attempt runs beside it`,
      options: { ...TIMEOUT, concurrency: 2 },
      settings,
      handler: [note("start"), { do: "retry until stopped", body: [{ do: "throw" }] }, { do: "pause", ms: 300 }, note("end")],
      expected: { ...TIMES_OUT, notes: "start, end, start, end" },
    }),
  ),
];

const HOOKS: readonly Scenario[] = [
  {
    name: "hook: it cannot swallow a failure",
    options: { hook: "swallows" },
    handler: [{ do: "throw" }],
    expected: { job: "dead", error: "declined", reported: "failure, failure" },
  },
  {
    name: "hook: it cannot swallow a snooze, which is not reported",
    options: { hook: "swallows" },
    handler: [{ do: "snooze once" }],
    expected: { job: "succeeded", deliveries: 2, notes: "the hook saw an error", reported: "" },
  },
  {
    name: "hook: it sees a sleep that the handler has swallowed",
    options: { hook: "swallows" },
    handler: [{ do: "swallow", body: [SLEEP] }],
    expected: { job: "succeeded", deliveries: 2, notes: "the hook saw an error" },
  },
  {
    name: "hook: it lasts until the steps that the handler has left have ended",
    options: { hook: "swallows" },
    settings: { attemptsMax: 1 },
    handler: [
      {
        do: "time out",
        name: "ship",
        body: [{ do: "await a note" }, { do: "pause", ms: 200 }, note("shipped")],
        fallback: [note("gave up"), { do: "throw" }],
      },
    ],
    expected: { notes: "gave up, shipped, the hook saw an error" },
  },
  {
    name: "hook: its error after a success is reported",
    options: { hook: "throws after" },
    handler: [],
    expected: { job: "succeeded", deliveries: 1, hasResult: true, reported: "warning" },
    exception: {
      language: "python",
      expected: { job: "dead", deliveries: 2, hasResult: false, reported: "failure, failure" },
      why: "its hook is not only for tracing, and may have failed to commit the handler's transaction",
    },
  },
  {
    name: "hook: its error does not replace the handler's",
    options: { hook: "throws after" },
    handler: [{ do: "throw" }],
    expected: { job: "dead", error: "declined", reported: "failure, failure, warning, warning" },
  },
  {
    name: "hook: its error before the handler is reported",
    options: { hook: "throws before" },
    handler: [],
    expected: { job: "succeeded", deliveries: 1, reported: "warning" },
    exception: {
      language: "python",
      expected: { job: "dead", deliveries: 0, reported: "failure, failure" },
      why: "its hook is not only for tracing, and a handler must not run without the connections or the tenant that it sets up",
    },
  },
];

const ERRORS: readonly Scenario[] = [
  {
    name: "onError: if it throws, the worker reports the outcome and stops",
    options: { onErrorThrows: true },
    handler: [{ do: "throw" }],
    expected: { worker: "throws", deliveries: 1, error: "declined" },
  },
  {
    name: "onError: an outage is reported once",
    handler: [],
    failure: { request: "receive", fault: { kind: "answer", status: 503 }, times: 3 },
    expected: { job: "succeeded", reported: "outage" },
  },
  {
    name: "onError: a result that cannot be stored is a warning",
    handler: [{ do: "set the result", value: { kind: "cycle" } }],
    expected: { job: "succeeded", reported: "warning" },
  },
  {
    name: "onError: a step that ends after the handler has returned with its fallback is a warning",
    // After a wait, the result is stored as soon as the handler returns.
    handler: [
      { do: "time out", name: "ship", body: [{ do: "await the result" }], fallback: [REFUND, { do: "sleep", name: "nap", ms: 0 }] },
    ],
    expected: { job: "succeeded", deliveries: 1, effects: 2, reported: "warning" },
  },
  {
    name: "onError: a replay that uses a step in place of its fallback is a warning",
    handler: [
      { do: "time out", name: "ship", body: [{ do: "await a note" }], fallback: [REFUND, note("refunded"), { do: "snooze once" }] },
    ],
    expected: { job: "succeeded", deliveries: 2, effects: 2, reported: "warning" },
  },
  {
    name: "onError: a handler that throws after a cancel has not failed",
    handler: [{ do: "cancel the job" }, { do: "retry until stopped", body: [CHARGE] }, { do: "throw" }],
    expected: { job: "cancelled", reported: "warning" },
  },
  {
    name: "onError: a cancel ends a call that can be cancelled, and is a warning",
    options: { cancelsCoroutines: true },
    handler: [{ do: "cancel the job" }, { do: "end with a cancellable call" }],
    expected: { worker: "returns", job: "cancelled", deliveries: 1, reported: "warning" },
  },
];

const PRIORITIES: readonly Scenario[] = [
  {
    name: "priority: a free slot goes to the first queue that has a job",
    options: { hasUrgentQueue: true },
    handler: [send("own", note("bulk")), send("urgent", note("urgent")), send("urgent", note("urgent"))],
    expected: { job: "succeeded", notes: "urgent, urgent, bulk", urgentJobsLeft: 0 },
  },
  {
    name: "priority: one stop finishes the running jobs of all queues, and starts no other",
    options: { hasUrgentQueue: true, concurrency: 2 },
    handler: [send("urgent", STOP, send("urgent", note("late")), note("urgent")), { do: "await a note" }, note("bulk")],
    expected: { worker: "returns", job: "succeeded", notes: "urgent, bulk", urgentJobsLeft: 1 },
  },
  {
    name: "priority: an outcome is retried through an outage",
    options: { hasUrgentQueue: true },
    handler: [{ do: "report" }],
    failure: { request: "settle", fault: { kind: "lose-answer" }, times: 2 },
    expected: { worker: "returns", job: "succeeded", deliveries: 1 },
  },
];

export const OPTION_SCENARIOS: readonly Scenario[] = [...TIMEOUTS, ...HOOKS, ...ERRORS, ...PRIORITIES];
