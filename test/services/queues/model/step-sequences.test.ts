/** Sequences about the steps of jobs that random ones seldom reach. */
import { expect, test } from "bun:test";
import { formatFailure, runSteps } from "./search.ts";
import { LONG_MS } from "./set-ups.ts";

const OWN = { source: "own" };
const MOVING = { source: "own", letters: "trims" };
const job = "j";
const RECEIVE = { do: "receive" };
const CRASH = { do: "crash" };
const UPKEEP = { do: "checkStoredSteps" };
const STEP = { do: "exchange", job, type: "step", name: "charge", value: 1 };
const WAIT = { do: "exchange", job, type: "wait", name: "approval" };
const SIGNAL = { do: "signal", job, name: "approval", value: 1 };
const SNOOZE = { do: "snooze", job, forMs: LONG_MS };
const START = [{ do: "send", name: job }, RECEIVE];
const DIE = [...START, STEP, { do: "reject", job }];

const SEQUENCES = {
  "a signal during a lease still shortens the snooze after a crash": [OWN, [...START, WAIT, SIGNAL, CRASH, SNOOZE]],
  "a signal that is repeated after a crash wakes its job": [OWN, [...START, WAIT, SNOOZE, { ...SIGNAL, crashAt: 2 }]],
  "a value that comes after its lease, or after the death of its job, is stored": [
    OWN,
    [...START, { do: "wait" }, STEP, RECEIVE, { do: "reject", job }, { ...STEP, name: "late" }],
  ],
  "a dead letter keeps its steps through a restart, until it is trimmed": [OWN, [...DIE, CRASH, UPKEEP, { do: "trim", job }]],
  "a redriven job keeps its steps through a restart": [OWN, [...DIE, { do: "redrive" }, UPKEEP, CRASH]],
  "a moved job that has died again takes a signal for its first reference": [
    MOVING,
    [...DIE, { do: "redrive" }, RECEIVE, { do: "reject", job: "j#2" }, UPKEEP, CRASH, SIGNAL],
  ],
  "the duplicate that a repeated move leaves does not take the steps of the copy": [
    MOVING,
    [...DIE, { do: "redrive", crashAt: 2 }, UPKEEP],
  ],
  "a signal for a duplicate reaches the earlier job": [
    OWN,
    [{ do: "send", name: job, id: "x" }, RECEIVE, WAIT, SNOOZE, { do: "send", name: "again", id: "x" }, { ...SIGNAL, job: "again" }],
  ],
  "a signal for a duplicate reaches the earlier job after a crash, although its outcome is forgotten": [
    { ...OWN, forgets: true },
    [{ do: "send", name: job, id: "x" }, { do: "send", name: "again", id: "x" }, RECEIVE, CRASH, { ...SIGNAL, job: "again" }],
  ],
  "a signal for a forgotten duplicate of a unique name reaches the copy of the earlier job": [
    { ...MOVING, forgets: true },
    [
      { do: "send", name: job, unique: "u" },
      { do: "send", name: "again", unique: "u" },
      RECEIVE,
      { do: "reject", job },
      { do: "redrive" },
      UPKEEP,
      { ...SIGNAL, job: "again" },
    ],
  ],
};

test.each(Object.entries(SEQUENCES))("%s", async (_name, [setUp, steps]) => {
  const failure = await runSteps(setUp, steps);
  expect(failure && formatFailure(failure)).toBeNull();
});
