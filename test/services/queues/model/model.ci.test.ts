/** Sequences that once broke a rule, and a few random ones. `run.ts` has the whole table of places and endings, and many more seeds. */
import { expect, test } from "bun:test";
import { formatFailure, runSeed, runSteps } from "./search.ts";
import { HOUR_MS, LONG_MS, SHORT_MS, VERY_LONG_MS } from "./set-ups.ts";

const OWN = { source: "own" };
const WITH_GROUP = { source: "own", group: true };
const RECEIVE = { do: "receive" };
const CRASH = { do: "crash" };
const LOSES_RESPONSE = { via: "client", losesResponse: true };
const OTHER_STREAM = { do: "set", settings: { deadLetters: "/other-dead" } };

const send = (name, options = {}) => ({ do: "send", name, ...options });
const on = (job, ...actions) => actions.map((action) => ({ do: action, job }));
const die = (name, options = {}) => [send(name, options), RECEIVE, ...on(name, "reject")];
const finish = (name) => [send(name), RECEIVE, ...on(name, "ack"), { do: "idle" }];
const finishInLetterQueue = (job) => [{ ...RECEIVE, queue: "letters" }, { do: "ack", queue: "letters", job }, { do: "idle" }];

const ORDERED = { source: "own", ordered: true };
const PAUSE = { do: "pause" };
const FIRST_OF_KEY_RUNS = [send("a", { key: "k" }), send("b", { key: "k" }), RECEIVE];

const JOBS_WITH_OUTPUT = [
  ...["ended", "waiting", "dead", "unacknowledged"].map((name) => send(name, { output: true })),
  RECEIVE,
  ...on("ended", "follow", "report", "result", "ack"),
  ...on("waiting", "follow", "report", "release"),
  ...on("dead", "follow", "report", "reject"),
  ...on("unacknowledged", "follow", "result"),
];

/** So many jobs of its key come before the redriven job "j" that it is deferred. */
const DEFERRED_REDRIVE = [
  ...die("j", { id: "x", key: "a", output: true }),
  { do: "set", settings: { keyConcurrencyMax: 1 } },
  { do: "flood", name: "f", key: "a", count: 7 },
  { do: "redrive" },
];

const SEQUENCES = {
  "a moved job that is lost while it is deferred frees its first id": [
    { source: "own", letters: "policy", entriesPerKey: 2 },
    [...DEFERRED_REDRIVE, { do: "trim", job: "j#2" }],
  ],
  "the delete of a queue ends the output of a redriven job that is deferred": [
    { source: "own", entriesPerKey: 2 },
    [...DEFERRED_REDRIVE, ...on("j", "follow"), { do: "recreate", keepSource: true }],
  ],
  "a dead-letter queue does not trim a redriven job": [
    { source: "stream", letters: "trims" },
    [...die("a"), { do: "redrive" }, CRASH, ...finishInLetterQueue("a")],
  ],
  "a dead-letter queue does not delete its source while that has a redriven job": [
    { source: "stream", letters: "trims" },
    [...die("a"), ...on("a", "runNow"), { do: "recreate", queue: "letters" }],
  ],
  "a dead-letter queue that starts now neither hides nor trims the earlier letters": [
    { source: "own", letters: "late" },
    [...die("a"), { do: "createLetterQueue" }, ...die("b"), ...finishInLetterQueue("b"), { do: "check" }, { do: "redrive" }],
  ],
  "with a second queue on the source, a redrive withdraws the letter from the dead-letter queue": [
    { source: "own", twin: "own letters", letters: "trims" },
    [...die("a"), ...die("b"), ...on("b", "runNow"), { do: "check", queue: "letters" }, { do: "redrive" }, { do: "idle" }, CRASH],
  ],
  "with a second queue on the source, a cancel or a purge withdraws the letter too": [
    { source: "own", twin: "own letters", letters: "trims" },
    [...die("a"), ...die("b"), ...on("b", "cancel"), { do: "check", queue: "letters" }, { do: "purgeDead" }],
  ],
  "a job that runs from its letter can be retried while a worker of the dead-letter queue has that letter": [
    { source: "stream", letters: "trims" },
    [...die("a"), { do: "receive", queue: "letters" }, { do: "check" }, ...on("a", "runNow"), { do: "check", queue: "letters" }],
  ],
  "a job can be moved while a worker of the dead-letter queue has its letter, which then does not come back": [
    { source: "own", letters: "policy" },
    [
      ...die("a"),
      { ...RECEIVE, queue: "letters" },
      ...on("a", "runNow"),
      CRASH,
      { do: "release", queue: "letters", job: "a" },
      { do: "moveBack" },
    ],
  ],
  "the first reference of a moved job retries and cancels its copy": [
    { source: "own", letters: "policy" },
    [...die("a"), { do: "moveBack" }, RECEIVE, ...on("a#2", "reject"), ...on("a", "runNow"), CRASH, { do: "check" }, ...on("a", "cancel")],
  ],
  "the count of dead letters leaves out those that a dead-letter queue has settled": [
    { source: "stream", letters: "trims" },
    [...die("a"), ...die("b"), ...finishInLetterQueue("b")],
  ],
  "the count of dead letters is right after a trim of a shared stream": [
    { source: "own", twin: "shared letters" },
    [...die("a"), { ...RECEIVE, queue: "twin" }, { do: "reject", queue: "twin", job: "a" }, ...on("a", "trim")],
  ],
  "that count stays right when the cursor passes the trim": [
    { source: "own", twin: "shared letters" },
    [
      ...die("a"),
      ...on("a", "trim"),
      ...die("b"),
      { ...RECEIVE, queue: "twin" },
      { do: "reject", queue: "twin", job: "b" },
      ...on("b", "cancel"),
    ],
  ],
  "a lookup says that a job was lost, also after a restart": [OWN, [send("a"), RECEIVE, ...on("a", "release", "trim", "lookUp"), CRASH]],
  "a late acknowledgement does not depend on whether the queue has noticed a trim": [
    OWN,
    [send("a"), RECEIVE, ...on("a", "release", "trim", "ack")],
  ],
  "a leased job whose record is trimmed can be cancelled": [OWN, [send("a", { id: "x" }), RECEIVE, ...on("a", "trim", "lookUp", "cancel")]],
  "such a job frees its key and its id if it is snoozed": [
    { source: "own", ordered: true },
    [
      send("a", { id: "x", key: "k" }),
      RECEIVE,
      ...on("a", "trim"),
      { do: "describe" },
      { do: "snooze", job: "a", forMs: LONG_MS },
      send("b", { key: "k" }),
      RECEIVE,
    ],
  ],
  "such a job succeeds after a restart if its result is stored": [
    OWN,
    [send("a", { output: true }), RECEIVE, ...on("a", "result", "trim"), CRASH, { do: "wait" }],
  ],
  "a job that was redriven alone outlives a change of deadLetters": [
    OWN,
    [...die("a"), ...die("b", { output: true }), ...on("b", "runNow"), OTHER_STREAM, CRASH],
  ],
  "the output of an old letter stays open while a worker of the dead-letter queue has it, so a redrive can still store a result": [
    { source: "stream", letters: "trims" },
    [
      ...die("a", { output: true }),
      { do: "weekend" },
      { ...RECEIVE, queue: "letters" },
      ...on("a", "follow"),
      { do: "release", queue: "letters", job: "a" },
      { do: "redrive" },
      RECEIVE,
      ...on("a", "result"),
    ],
  ],
  "the output of a hidden letter stays open": [OWN, [...die("a", { output: true }), OTHER_STREAM, ...on("a", "follow")]],
  "a check changes nothing, and tells a current lease from one that is over": [
    OWN,
    [
      send("a"),
      RECEIVE,
      ...on("a", "checkLease", "release", "checkLease"),
      RECEIVE,
      CRASH,
      { do: "checkLease", job: "a", stale: true },
      ...on("a", "checkLease", "cancel", "checkLease"),
    ],
  ],
  "a cancelled job locks its key until its worker settles it, also through a restart": [
    ORDERED,
    [...FIRST_OF_KEY_RUNS, ...on("a", "cancel"), RECEIVE, CRASH, RECEIVE, ...on("a", "release"), CRASH, RECEIVE],
  ],
  "a cancelled job locks its key for a minute at most, even if its worker extends the lease": [
    ORDERED,
    [...FIRST_OF_KEY_RUNS, ...on("a", "cancel"), PAUSE, { do: "extend", job: "a", forMs: LONG_MS }, CRASH, RECEIVE, PAUSE, RECEIVE],
  ],
  "a crash during a cancel does not separate the job's end from its key lock": [
    { source: "topic", ordered: true },
    [send("a", { key: "k", output: true }), RECEIVE, send("b", { key: "k" }), { do: "cancel", job: "a", crashAt: 3 }, RECEIVE],
  ],
  "a loss is stored with the settlement that causes it": [OWN, [send("a"), RECEIVE, ...on("a", "trim", "release"), CRASH]],
  "a cancelled job locks its key no longer than its lease": [
    ORDERED,
    [...FIRST_OF_KEY_RUNS, { do: "cancel", job: "a", endsLeaseSoon: true }, RECEIVE, PAUSE, RECEIVE],
  ],
  "a purge after a restart finds a stored result": [
    OWN,
    [send("a", { output: true }), RECEIVE, ...on("a", "result"), CRASH, { do: "purge" }],
  ],
  "a purge of dead letters tells a page": [OWN, [...die("a", { output: true }), ...on("a", "follow"), { do: "purgeDead" }]],
  "a purge that crashes tells a page after the restart": [
    OWN,
    [send("a", { output: true }), ...on("a", "follow"), { do: "purge", crashAt: 2 }],
  ],
  "a redriven job that is purged has that outcome": [OWN, [...die("a"), { do: "redrive" }, { do: "purge" }]],
  "a purge does not take an unread duplicate for a purged job": [OWN, [send("a", { id: "x" }), send("b", { id: "x" }), { do: "purge" }]],
  "a purge of dead letters does not free an id for a job that was sent before it": [
    OWN,
    [...die("a", { id: "x" }), send("b", { id: "x" }), { do: "purgeDead" }],
  ],
  "a moved job that is lost frees both ids, also after a restart": [
    { source: "own", letters: "policy" },
    [...die("a", { id: "x" }), { do: "redrive" }, CRASH, ...on("a#2", "trim")],
  ],
  "a redriven job that is lost frees its id and tells a page": [
    OWN,
    [...die("a", { id: "x", output: true }), ...on("a", "follow", "runNow", "trim")],
  ],
  "a job that is lost after a restart frees its id before the next job is read": [
    OWN,
    [send("a", { id: "x", output: true }), RECEIVE, ...on("a", "release"), CRASH, ...on("a", "trim"), send("b", { id: "x" }), RECEIVE],
  ],
  "dead letters that were deleted while their queue was not in memory do not come back after a crash": [
    { source: "own", letters: "policy" },
    [...die("a"), CRASH, { do: "recreate", queue: "letters" }, CRASH, RECEIVE],
  ],
  "successes do not push a cancelled job out of the history": [
    { source: "own", historyMax: 2 },
    [send("a"), ...on("a", "cancel"), ...["b", "c", "d"].flatMap((job) => [send(job), RECEIVE, ...on(job, "ack")]), CRASH],
  ],
  "an invalid limit of attempts frees the id": [OWN, [send("a", { id: "x", header: ["pico-attempts-max", "many"] })]],
  "a retry beyond the retention makes a dead letter": [
    { source: "own", retention: true },
    [send("a"), RECEIVE, { do: "retry", job: "a", forMs: VERY_LONG_MS }],
  ],
  "a repeated send is stored once although other senders have taken its producer id": [
    OWN,
    [send("a", LOSES_RESPONSE), send("b", LOSES_RESPONSE), send("c", { via: "client" }), { do: "resend" }],
  ],
  "a repeated send is stored once if the node restarts as well": [
    { source: "topic" },
    [send("a", { ...LOSES_RESPONSE, key: "k" }), send("b", { via: "client", key: "k" }), CRASH, { do: "stop" }, { do: "resend" }],
  ],
  "a longer window does not bring an id back after a restart": [
    OWN,
    [
      { do: "set", settings: { deduplicationMs: SHORT_MS } },
      send("a", { id: "x" }),
      RECEIVE,
      { do: "wait" },
      { do: "describe" },
      { do: "idle" },
      { do: "set", settings: { deduplicationMs: VERY_LONG_MS } },
      CRASH,
    ],
  ],
  "an id's window counts from the creation of its job, also after a restart": [
    OWN,
    [
      send("a", { id: "x", ageMs: 5 * HOUR_MS, output: true }),
      RECEIVE,
      CRASH,
      send("b", { id: "x", ageMs: 4 * HOUR_MS, output: true }),
      send("c", { id: "x", ageMs: 2 * HOUR_MS }),
      send("d", { id: "x" }),
      send("e", { id: "x", ageMs: -2 * HOUR_MS }),
    ],
  ],
  "a repeated send returns the true reference after its job has been trimmed": [
    OWN,
    [send("a", LOSES_RESPONSE), RECEIVE, ...on("a", "ack"), { do: "idle" }, CRASH, { do: "resend" }],
  ],
  "a job that was created long ago holds its unique name, and frees its id when it is cancelled": [
    OWN,
    [
      send("a", { id: "x", unique: "u", ageMs: 5 * HOUR_MS }),
      send("b", { id: "y", unique: "u", ageMs: 0 }),
      ...on("a", "cancel"),
      send("c", { id: "x", unique: "u", ageMs: 5 * HOUR_MS }),
      RECEIVE,
      send("d", { id: "y", unique: "u", ageMs: 5 * HOUR_MS }),
    ],
  ],
  "a cancel frees the id of a job that has succeeded, but not that of its successor": [
    OWN,
    [
      send("a", { id: "x" }),
      RECEIVE,
      ...on("a", "ack", "cancel"),
      CRASH,
      send("b", { id: "x" }),
      RECEIVE,
      ...on("b", "ack"),
      ...on("a", "cancel"),
      send("c", { id: "x" }),
    ],
  ],
  "a queue that leaves memory during a write, and is loaded again at once, responds to its next request": [
    { source: "own", twin: "shared letters" },
    [
      send("a"),
      { do: "purge", queue: "twin" },
      send("b", { output: true }),
      RECEIVE,
      { do: "follow", queue: "twin", job: "b" },
      ...on("a", "reject"),
      { ...RECEIVE, queue: "twin" },
      { do: "wait" },
    ],
  ],
  "a weekend removes the output of an ended job, but not that of a waiting one, a dead one, or one whose result awaits its ack": [
    OWN,
    [...JOBS_WITH_OUTPUT, { do: "weekend" }],
  ],
  "the same holds if the node is stopped for the weekend": [OWN, [...JOBS_WITH_OUTPUT, { do: "weekend", isStopped: true }]],
  "a page that is the first to ask for an output after such a weekend finds it": [
    OWN,
    [...JOBS_WITH_OUTPUT, { do: "weekend", isStopped: true, isReadEarly: true }],
  ],
  "a weekend removes the output of a letter that its dead-letter queue has finished, but has not trimmed": [
    { source: "own", letters: "policy" },
    [
      { do: "set", queue: "letters", settings: { trim: false } },
      ...die("a", { output: true }),
      ...on("a", "follow"),
      ...finishInLetterQueue("a"),
      { do: "weekend" },
    ],
  ],
  "a send that loses its response is stored once, although the node crashes": [OWN, [send("a", LOSES_RESPONSE), CRASH, { do: "resend" }]],
  "a queue trims what a consumer group has read": [
    { source: "topic", group: true },
    [{ do: "joinGroup" }, send("a"), RECEIVE, ...on("a", "ack", "commit")],
  ],
  "a trim waits for a group before its first commit": [WITH_GROUP, [{ do: "joinGroup" }, ...finish("a"), CRASH]],
  "a trim waits for a group that is behind, but not for more than a week": [
    WITH_GROUP,
    [...finish("a"), ...on("a", "commit"), ...finish("b"), { do: "weekend" }, CRASH, { do: "weekend", isHoliday: true }],
  ],
  "a trim waits for a group that has had nothing to read for more than a week": [
    WITH_GROUP,
    [...finish("a"), ...on("a", "commit"), { do: "weekend", isHoliday: true }, ...finish("b")],
  ],
  "a trim waits for a group after the node was stopped for more than a week": [
    WITH_GROUP,
    [...finish("a"), ...on("a", "commit"), ...finish("b"), { do: "weekend", isHoliday: true, isStopped: true }, ...finish("c")],
  ],
  "a trim waits for a group only until a purge": [
    WITH_GROUP,
    [...finish("a"), ...on("a", "commit"), ...finish("b"), send("c"), { do: "purge" }, CRASH, ...finish("d")],
  ],
  "a redrive takes its place in the order of a key, and keeps it through a restart": [
    { source: "own", ordered: true },
    [...die("a", { key: "k" }), send("before", { key: "k" }), { do: "redrive" }, send("after", { key: "k" }), { do: "describe" }, CRASH],
  ],
};

test.each(Object.entries(SEQUENCES))("%s", async (_name, [setUp, steps]) => {
  const failure = await runSteps(setUp, steps);
  expect(failure && formatFailure(failure)).toBeNull();
});

test.each([1, 2, 3, 4, 5, 6])("a job keeps the result that came with a receive, if the node crashes at point %d", async (crashAt) => {
  const jobs = [send("first", { output: true }), send("a", { output: true }), RECEIVE, ...on("first", "result")];
  const failure = await runSteps(OWN, [...jobs, { do: "finish", job: "a", crashAt }, CRASH, ...on("a", "await", "lookUp")]);
  expect(failure && formatFailure(failure)).toBeNull();
});

test.each([1, 2, 3])("the queue agrees with its model for seed %d", async (seed) => {
  const failure = await runSeed(seed);
  expect(failure && formatFailure(failure)).toBeNull();
});
