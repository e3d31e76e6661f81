import { expect, test } from "bun:test";
import { retryAtStartup } from "../../../src/node/retries/startup-retry.ts";
import { advanceUntil, ManualClock } from "../../support/manual-clock.ts";
import { noted } from "../../support/noted-log.ts";
import { SeededRandom } from "../../support/seeded-random.ts";

const UNREACHABLE = new Error("connection refused");
const STEP = { warning: "waiting for the store", isRetryable: (error) => error === UNREACHABLE };

/** Runs a step that throws these errors in turn, and then succeeds. */
async function runStep(errors) {
  const clock = new ManualClock();
  const { log, lines } = noted();
  const deps = { clock, log, random: new SeededRandom(1), stopping: new AbortController().signal };
  const outcomes = [];
  const note = (outcome) => outcomes.push(outcome);
  void retryAtStartup(deps, STEP, async () => {
    if (errors.length > 0) throw errors.shift();
    return "opened";
  }).then(note, note);
  await advanceUntil(clock, () => outcomes.length > 0);
  return { outcome: outcomes[0], logged: lines.map(({ text }) => text) };
}

test("a step of the start is retried until it succeeds, with one warning", async () => {
  const { outcome, logged } = await runStep([UNREACHABLE, UNREACHABLE, UNREACHABLE]);
  expect(outcome).toBe("opened");
  expect(logged).toEqual(["warn: waiting for the store: connection refused"]);
});

test("an error that a retry cannot cure ends the start", async () => {
  const denied = new Error("access denied");
  expect((await runStep([UNREACHABLE, denied])).outcome).toBe(denied);
});
