/** Sequences with a stream of finished jobs. Some run again with a planted fault, to show that the model would notice it. */
import { expect, test } from "bun:test";
import { MustRunFlag } from "../../../../../src/services/queues/core/must-run-flag.ts";
import { FinishedAppender } from "../../../../../src/services/queues/finished/appender.ts";
import { KeptBatch } from "../../../../../src/services/queues/finished/kept/kept-batch.ts";
import { FinishedRows } from "../../../../../src/services/queues/state/ended/finished-rows.ts";
import { patchMethod } from "../../../../simulation/variants/patch-method.ts";
import { formatFailure, runSteps } from "../search.ts";
import { VERY_LONG_MS } from "../set-ups.ts";

const OWN = { source: "own", finished: "stream" };
const RECEIVE = { do: "receive" };
const BLOCK = { do: "blockFinished" };
const CHECK = { do: "checkFinished" };

const send = (name, options = {}) => ({ do: "send", name, ...options });
const on = (job, ...actions) => actions.map((action) => ({ do: action, job }));
const succeed = (name) => [send(name, { output: true }), RECEIVE, ...on(name, "result", "ack")];
const die = (name) => [send(name), RECEIVE, ...on(name, "reject")];
const setTo = (stream) => ({ do: "setFinished", stream });

const EVERY_ENDING = [
  send("lost unread"),
  ...on("lost unread", "trim"),
  ...succeed('{"order":4711}'),
  send("cancelled", { id: "x", key: "a", header: ["shop", "7"] }),
  send("duplicate", { id: "x" }),
  ...on("cancelled", "cancel"),
  send("invalid", { header: ["pico-attempts-max", "many"] }),
  ...die("discarded"),
  { do: "purgeDead" },
  ...die("redriven"),
  { do: "redrive" },
  RECEIVE,
  send('"unread","outcome":"forged"'),
  { do: "purgeUnread" },
];

const NO_WORKERS = [OWN, [...succeed("a"), { do: "crash" }]];
const CRASH_AFTER_APPEND = [OWN, [...succeed("a"), { do: "appendFinished", crashAt: 4 }]];
const BLOCKED = [OWN, [BLOCK, ...succeed("a"), { do: "idle" }, CHECK]];
const BLOCKED_BEHIND_SLEEPER = [
  { ...OWN, thins: true },
  [BLOCK, send("sleeper", { key: "a", delayMs: VERY_LONG_MS }), { do: "churn", name: "c" }, { do: "thin" }],
];

const SEQUENCES = {
  "each ending outlasts a crash while the stream takes nothing": [
    { ...OWN, finished: "topic", letters: "trims" },
    [BLOCK, ...EVERY_ENDING, { do: "crash" }, CHECK],
  ],
  "a queue without workers appends its last endings after a crash": NO_WORKERS,
  "a batch that is repeated after a crash is stored once": CRASH_AFTER_APPEND,
  "the source is not trimmed while the stream takes nothing": BLOCKED,
  "the source is not thinned while the stream takes nothing": BLOCKED_BEHIND_SLEEPER,
  "a result outlasts two days in which the stream takes nothing": [
    OWN,
    [BLOCK, ...succeed("a"), { do: "appendFinished" }, ...succeed("b"), { do: "weekend" }],
  ],
  "only the endings while the setting is on have records, also if it changes": [
    { ...OWN, finished: "off" },
    [...succeed("a"), setTo("/finished"), BLOCK, ...succeed("b"), setTo("/other-finished"), CHECK, setTo(null), ...succeed("c")],
  ],
};

test.each(Object.entries(SEQUENCES))("%s", async (_name, [setUp, steps]) => {
  const failure = await runSteps(setUp, steps);
  expect(failure && formatFailure(failure)).toBeNull();
});

const setNoFlag = () => patchMethod(MustRunFlag.prototype, "setFor", () => async (work) => work());
const thinPastRows = () => patchMethod(FinishedRows.prototype, "neededRanges", () => () => []);
const trimPastRows = () => patchMethod(FinishedRows.prototype, "firstNeededOffset", () => () => Number.POSITIVE_INFINITY);
const appendWithoutProducer = () =>
  patchMethod(
    FinishedAppender.prototype,
    "append",
    (append) =>
      function (batch) {
        return append.call(this, { ...batch, kept: new KeptBatch() }, null);
      },
  );

test.each([
  ["sets no must-run flag", setNoFlag, NO_WORKERS, "an ending gets its record without a request"],
  ["appends without an epoch", appendWithoutProducer, CRASH_AFTER_APPEND, "an ending has only one record"],
  ["trims too early", trimPastRows, BLOCKED, "a job's record stays until its ending is appended"],
  ["thins too early", thinPastRows, BLOCKED_BEHIND_SLEEPER, "a job's record stays until its ending is appended"],
])("the model notices if a queue with finished jobs %s", async (_name, install, [setUp, steps], law) => {
  const uninstall = install();
  const failure = await runSteps(setUp, steps).finally(uninstall);
  expect(failure?.law).toBe(law);
});
