import { expect, test } from "bun:test";
import { PROPOSAL_WAIT_MS } from "../../src/domain/limits.ts";
import { awaitOutcome } from "../../src/metadata/log/await-outcome.ts";
import { ManualClock } from "../support/manual-clock.ts";

test("the error of a withdrawn proposal leaves it to the client to say what has become of the call", async () => {
  const clock = new ManualClock();
  const failing = awaitOutcome(clock, { outcome: new Promise(() => {}), withdraw: () => true }, "/s").catch((error: unknown) => error);
  await clock.advance(PROPOSAL_WAIT_MS);
  expect(await failing).toMatchObject({ code: "unavailable", message: "stream /s is waiting for the database; try again" });
});
