/**
 * The rules that the workers of all languages share: which errors are retried, what a halt does, and what a job's limits are.
 * A language may differ only through an `exception`, which says why.
 *
 * Each scenario has a queue with one job, which has output and two attempts.
 */
import { STEP_RECORDS_MAX } from "../../../src/wire/jobs.ts";
import { CALL_SCENARIOS } from "./call-scenarios.ts";
import { DELIVERED_STEP_SCENARIOS } from "./delivered-step-scenarios.ts";
import { serverError } from "./injector.ts";
import { KEY_SCENARIOS } from "./key-scenarios.ts";
import { MESSAGE_SCENARIOS } from "./message-scenarios.ts";
import { OPTION_SCENARIOS } from "./option-scenarios.ts";
import { PRIORITY_SCENARIOS } from "./priority-scenarios.ts";
import type { Action, Failure, RequestKind, Rule, Scenario } from "./scenario.ts";

const MIB = 1024 * 1024;
const ALWAYS = Number.POSITIVE_INFINITY;

const FAILURES = {
  "401 with a token function": { fault: serverError(401, "unauthenticated"), times: "token" },
  "401 with a fixed token": { fault: serverError(401, "unauthenticated"), times: 2 },
  "403": { fault: serverError(403, "permission_denied"), times: ALWAYS },
  "404": { fault: serverError(404, "not_found"), times: ALWAYS },
  "404 from a gateway": { fault: { kind: "answer", status: 404 }, times: 2 },
  "409": { fault: serverError(409, "conflict"), times: ALWAYS },
  "413": { fault: serverError(413, "internal"), times: ALWAYS },
  "429": { fault: serverError(429, "rate_limited", { "retry-after": "0" }), times: 2 },
  "500": { fault: serverError(500, "internal"), times: 2 },
  "503": { fault: serverError(503, "unavailable", { "retry-after": "0" }), times: 2 },
  "507": { fault: serverError(507, "storage_full"), times: 2 },
  "a reset": { fault: { kind: "drop" }, times: 2 },
  "a malformed response": { fault: { kind: "answer", status: 200, body: "<html>Back soon</html>" }, times: 2 },
} satisfies Record<string, Failure>;

type FailureName = keyof typeof FAILURES;

const OUTAGES: FailureName[] = ["401 with a token function", "404 from a gateway", "429", "503", "a reset"];
/** These do not say whether they will pass. */
const UNEXPLAINED: FailureName[] = ["500", "507", "a malformed response"];
const REJECTIONS: FailureName[] = ["403", "404", "409", "413"];
const BAD_TOKEN: FailureName = "401 with a fixed token";

const UNHARMED = { worker: "returns", job: "succeeded", deliveries: 1, effects: 1, reports: 1, hasResult: true } as const;
const UNHARMED_AFTER_SNOOZE = { ...UNHARMED, deliveries: 2 };
const CALLER_IS_TOLD = { job: "succeeded", deliveries: 1, hasResult: false, callerError: "succeeded, but without a result" };
const WORKER_THROWS = { worker: "throws" } as const;
const DEAD_AT_ONCE = { worker: "returns", job: "dead", deliveries: 1 } as const;
const EACH_ATTEMPT_FAILS = { worker: "returns", job: "dead", deliveries: 2 } as const;

interface RetryRule extends Rule {
  readonly requests: readonly RequestKind[];
  readonly failures: readonly FailureName[];
}

const RETRY_RULES: readonly RetryRule[] = [
  { requests: ["receive", "settle", "extend"], failures: [...OUTAGES, ...UNEXPLAINED], expected: UNHARMED },
  { requests: ["receive", "settle", "extend"], failures: [BAD_TOKEN, ...REJECTIONS], expected: WORKER_THROWS },

  { requests: ["snooze"], failures: [...OUTAGES, ...UNEXPLAINED], expected: UNHARMED_AFTER_SNOOZE },
  { requests: ["snooze"], failures: [BAD_TOKEN, ...REJECTIONS], expected: WORKER_THROWS },

  // The work has been done, so only a rejection of the request itself gives it up.
  { requests: ["step", "report", "result"], failures: [...OUTAGES, ...UNEXPLAINED, BAD_TOKEN], expected: UNHARMED },
  { requests: ["report"], failures: REJECTIONS, expected: { ...UNHARMED, reports: 0 } },
  { requests: ["result"], failures: REJECTIONS, expected: { ...UNHARMED, ...CALLER_IS_TOLD } },
  { requests: ["step"], failures: ["409", "413"], expected: { ...DEAD_AT_ONCE, effects: 1, error: "cannot be stored" } },
  { requests: ["step"], failures: ["403", "404"], expected: EACH_ATTEMPT_FAILS },
];

const CHARGE = { do: "step", name: "charge" } as const;
const SHIP = { do: "step", name: "ship" } as const;
const FAILING_CHARGE: Action = { ...CHARGE, body: [{ do: "throw" }] };
/** The runner wakes a job that sleeps. */
const SLEEP: Action = { do: "sleep", name: "night", ms: 3_600_000 };
/** With one slot, the child can run only once its parent sleeps. */
const SLOW_CALL: Action = { do: "call", name: "bill", handler: [CHARGE] };

function handlerThatSends(request: RequestKind): Action[] {
  const work: Action[] = [{ do: "report" }, CHARGE];
  if (request === "extend") return [{ do: "await extensions" }, ...work];
  if (request === "snooze") return [{ do: "snooze once" }, ...work];
  return work;
}

const RETRIES: readonly Scenario[] = RETRY_RULES.flatMap(({ requests, failures, ...rule }) =>
  requests.flatMap((request) =>
    failures.map((failure) => ({
      name: `${request} gets ${failure}`,
      handler: handlerThatSends(request),
      failure: { request, ...FAILURES[failure] },
      ...rule,
    })),
  ),
);

const HALTS: readonly Scenario[] = [
  {
    name: "a step that always gets 500 fails its attempt, so that damaged records do not hold a slot forever",
    handler: [CHARGE],
    failure: { request: "step", fault: FAILURES["500"].fault, times: ALWAYS },
    expected: EACH_ATTEMPT_FAILS,
  },
  {
    name: "a job sleeps even if its handler swallows that and returns",
    handler: [{ do: "swallow", body: [SLEEP] }],
    expected: { job: "succeeded", deliveries: 2 },
  },
  ...[SLEEP, SLOW_CALL].map(
    (wait): Scenario => ({
      name: `a ${wait.do} is no failure for a handler that catches everything`,
      options: { concurrency: 1 },
      handler: [{ do: "catch and rethrow", body: [wait] }],
      expected: { job: "succeeded", reported: "", caught: "" },
      exception: {
        language: "python",
        expected: { job: "succeeded", reported: "", caught: "nothing has failed, so re-raise this exception" },
        why: "a thread can be left only through an exception, which says that it is no failure",
      },
    }),
  ),
  {
    name: "a sleep within a step is a mistake, even if the step's function swallows that",
    handler: [{ ...CHARGE, body: [{ do: "swallow", body: [SLEEP] }] }],
    expected: { ...DEAD_AT_ONCE, effects: 1, error: "inside the step" },
  },
  {
    name: "a handler goes on after it has caught the final failure of a step",
    handler: [{ do: "swallow", body: [FAILING_CHARGE] }, SHIP],
    expected: { job: "succeeded", effects: 3, reported: "failure, failure" },
  },
  {
    name: "a failed step that is not caught kills the job, and is reported once more",
    handler: [FAILING_CHARGE, SHIP],
    expected: { job: "dead", effects: 2, error: "declined", reported: "failure, failure, failure" },
  },
  {
    name: "a sleep tells the handler to stop",
    handler: [{ do: "retry until stopped", body: [SLEEP] }, SHIP],
    expected: { job: "succeeded", deliveries: 2, effects: 1 },
  },
  {
    name: "a mistake within a step tells that step's function to stop",
    handler: [{ ...CHARGE, body: [{ do: "retry until stopped", body: [SLEEP] }] }],
    expected: { ...DEAD_AT_ONCE, effects: 1, error: "inside the step" },
  },
  {
    name: "a mistake tells the handler to stop",
    handler: [CHARGE, { do: "retry until stopped", body: [CHARGE] }],
    expected: { ...DEAD_AT_ONCE, effects: 1, error: "is used twice" },
  },
  {
    name: "a step that cannot be stored tells the handler to stop",
    handler: [{ do: "retry until stopped", body: [CHARGE] }],
    failure: { request: "step", ...FAILURES["403"] },
    expected: { ...EACH_ATTEMPT_FAILS, effects: 2 },
  },
  {
    name: "a cancel tells the handler to stop, and no step starts",
    // For 100 ms, the delivery itself confirms the lease.
    handler: [{ do: "cancel the job" }, { do: "pause", ms: 150 }, { do: "retry until stopped", body: [CHARGE] }],
    expected: { worker: "returns", job: "cancelled", deliveries: 1, effects: 0 },
  },
];

const STORED = { job: "succeeded", deliveries: 1, effects: 1 };
const NOT_STORED = { ...DEAD_AT_ONCE, effects: 1, error: "cannot be stored" };
const BAD_NAME = { ...DEAD_AT_ONCE, effects: 0, error: "1 to 255 characters" };

const LIMITS: readonly Scenario[] = [
  { name: "a name of 255 characters", handler: [{ do: "step", name: "é".repeat(255) }], expected: STORED },
  { name: "a name of 256 characters", handler: [{ do: "step", name: "n".repeat(256) }], expected: BAD_NAME },
  { name: "a name of 256 UTF-16 code units", handler: [{ do: "step", name: "😀".repeat(128) }], expected: BAD_NAME },
  { name: "an empty name", handler: [{ do: "step", name: "" }], expected: BAD_NAME },
  { name: "a value of 1 MiB", handler: [{ ...CHARGE, value: { kind: "text", bytes: MIB } }], expected: STORED },
  { name: "a value of more than 1 MiB", handler: [{ ...CHARGE, value: { kind: "text", bytes: MIB + 1 } }], expected: NOT_STORED },
  { name: "a value with a cycle", handler: [{ ...CHARGE, value: { kind: "cycle" } }], expected: NOT_STORED },
  {
    name: "a value of 256 levels is stored and replayed",
    handler: [{ ...CHARGE, value: { kind: "nested", levels: 256 } }, SLEEP],
    expected: { ...STORED, deliveries: 2 },
  },
  { name: "a value of 257 levels", handler: [{ ...CHARGE, value: { kind: "nested", levels: 257 } }], expected: NOT_STORED },
  { name: "a value of 2,000 levels", handler: [{ ...CHARGE, value: { kind: "nested", levels: 2000 } }], expected: NOT_STORED },
  { name: "a list of nothings as a value", handler: [{ ...CHARGE, value: { kind: "nothings" } }], expected: STORED },
  {
    name: "of 1,200 concurrent steps, only the 1,000 that can be stored run",
    signalCount: STEP_RECORDS_MAX - 1000,
    handler: [{ do: "concurrent steps", count: 1200 }],
    expected: { ...DEAD_AT_ONCE, effects: 1000, error: "which is the limit" },
  },
  { name: "a sleep until a past date", handler: [{ do: "sleep", name: "late", ms: -5000 }, CHARGE], expected: STORED },
  {
    name: "a sleep of more than 100 years",
    handler: [{ do: "sleep", name: "long", ms: 1e15 }],
    expected: { job: "succeeded", deliveries: 2 },
  },
  {
    name: "a report of 4 MiB is dropped, and the job goes on",
    handler: [{ do: "report", value: { kind: "text", bytes: 4 * MIB } }, { do: "report" }, CHARGE],
    expected: UNHARMED,
  },
];

const STOP: Action = { do: "stop the worker" };

const RESULTS: readonly Scenario[] = [
  ...(["503", "a reset", BAD_TOKEN] as const).map(
    (failure): Scenario => ({
      name: `a stopped worker leaves its job unfinished if the result always gets ${failure}`,
      handler: [STOP],
      failure: { request: "result", fault: FAILURES[failure].fault, times: ALWAYS },
      expected: { worker: "returns", job: "ready", deliveries: 1 },
    }),
  ),
  {
    name: "a stopped worker that cannot store a result counts the attempt, so a job with one attempt does not run again",
    settings: { attemptsMax: 1 },
    handler: [STOP],
    failure: { request: "result", fault: FAILURES["503"].fault, times: ALWAYS },
    expected: { worker: "returns", job: "dead", deliveries: 1, error: "the handler succeeded, but its result could not be stored" },
  },
  {
    name: "a stopped worker stores its result after a short outage",
    handler: [STOP],
    failure: { request: "result", fault: FAILURES["503"].fault, times: 1 },
    expected: { job: "succeeded", hasResult: true },
  },
  {
    name: "the caller is told if a stopped worker's result is rejected",
    handler: [STOP],
    failure: { request: "result", ...FAILURES["403"] },
    expected: CALLER_IS_TOLD,
  },
  {
    name: "the caller is told if a result has a cycle",
    handler: [{ do: "set the result", value: { kind: "cycle" } }],
    expected: CALLER_IS_TOLD,
  },
  {
    name: "the caller is told if a result is too large",
    handler: [{ do: "set the result", value: { kind: "text", bytes: 4 * MIB } }],
    expected: CALLER_IS_TOLD,
  },
];

export const SCENARIOS: readonly Scenario[] = [
  ...RESULTS,
  ...RETRIES,
  ...OPTION_SCENARIOS,
  ...HALTS,
  ...LIMITS,
  ...CALL_SCENARIOS,
  ...PRIORITY_SCENARIOS,
  ...KEY_SCENARIOS,
  ...MESSAGE_SCENARIOS,
  ...DELIVERED_STEP_SCENARIOS,
];
