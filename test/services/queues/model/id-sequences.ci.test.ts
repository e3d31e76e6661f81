/** An id is sent again after each kind of end, and the dead job is brought back in each way. The model checks the laws of `id-rules.ts`. */
import { describe, expect, test } from "bun:test";
import { formatFailure, runSteps } from "./search.ts";

const RECEIVE = { do: "receive" };
const CRASH = { do: "crash" };
const CHECK = { do: "check" };
const REDRIVE = { do: "redrive" };

const send = (name, options = {}) => ({ do: "send", name, id: "x", key: "k", ...options });
const on = (job, ...actions) => actions.map((action) => ({ do: action, job }));
const run = (name, end) => [send(name), RECEIVE, ...on(name, end)];

const SET_UPS = {
  "in place": { source: "own" },
  "by a move out of a dead-letter queue": { source: "own", letters: "policy" },
  "from a private copy of the letter": { source: "own", letters: "policy", group: true },
};

const SEQUENCES = {
  "a job that is sent after the death runs, and one that was sent before it does not": [
    send("a"),
    RECEIVE,
    send("before"),
    { do: "reject", job: "a", thenCrashes: true },
    send("after"),
    send("repeat"),
  ],
  "the dead job stays dead while the newer one is unfinished": [
    ...run("a", "reject"),
    send("b"),
    ...on("a", "runNow"),
    CRASH,
    REDRIVE,
    RECEIVE,
    ...on("a", "runNow"),
  ],
  "after the newer job's success, only a retry runs the dead one, which then holds the id": [
    ...run("a", "reject"),
    ...run("b", "ack"),
    REDRIVE,
    CHECK,
    ...on("a", "runNow"),
    { do: "weekend" },
    send("c"),
  ],
  "the newer letter stays dead while the older job runs again": [
    ...run("a", "reject"),
    ...run("b", "reject"),
    ...on("a", "runNow"),
    REDRIVE,
    CRASH,
    ...on("b", "runNow"),
  ],
  "the newer job's window outlasts another death of the older": [
    ...run("a", "reject"),
    ...run("b", "ack"),
    ...on("a", "runNow"),
    RECEIVE,
    ...on("a", "reject"),
    send("c"),
  ],
  "the newer letter stays dead after the older job has run again": [
    ...run("a", "reject"),
    ...run("b", "reject"),
    ...on("a", "runNow"),
    RECEIVE,
    ...on("a", "ack"),
    REDRIVE,
  ],
  "a redrive takes only the newer of two letters, and then no retry takes the older": [
    ...run("a", "reject"),
    ...run("b", "reject"),
    { ...REDRIVE, thenCrashes: true },
    ...on("a", "runNow"),
    send("c"),
  ],
};

describe.each(Object.entries(SET_UPS))("if jobs are redriven %s", (_how, setUp) => {
  test.each(Object.entries(SEQUENCES))("%s", async (_name, steps) => {
    const failure = await runSteps(setUp, [...steps, CHECK]);
    expect(failure && formatFailure(failure)).toBeNull();
  });
});
