/** When the outputs of ended jobs expire, in each of their places. */
import { test } from "bun:test";
import { TTL_MS } from "./moves.ts";
import { LoneStage } from "./stages.ts";

/** Time for an upkeep and for retention, even after a step of the clock. */
const SETTLING_MS = 75_000;
const TEST_MS = 60_000;

/** Leaves the output of "packed" in a pack, and that of "followed" in a stream. */
async function startWithEndedJobs() {
  const stage = await LoneStage.start();
  for (const name of ["packed", "followed"]) {
    await stage.ledger.start(name);
    await stage.ledger.succeed(name);
  }
  await stage.ledger.follow("followed");
  await age(stage, 0);
  return stage;
}

async function age(stage, durationMs) {
  await stage.skip(durationMs);
  for (let part = 0; part < 5; part++) await stage.skip(SETTLING_MS / 5);
}

test(
  "each read starts the TTL again, and an output that has expired stays gone after a crash",
  async () => {
    using stage = await startWithEndedJobs();
    const { ledger } = stage;
    // The first read is too early to renew a pack, so the second needs the tenth by which packs outlast their TTL.
    for (const share of [0.05, 0.97, 0.97]) {
      await age(stage, share * TTL_MS);
      await ledger.checkByRef();
      await stage.pass(11_000);
    }
    await age(stage, 1.1 * TTL_MS);
    for (const name of ["earlier", "packed", "followed"]) ledger.expire(name);
    await ledger.checkByRef();
    await stage.restart();
    await ledger.checkByName();
    await ledger.checkByRef();
  },
  TEST_MS,
);

test(
  "an output keeps the TTL with which it began",
  async () => {
    using stage = await startWithEndedJobs();
    const { ledger } = stage;
    await ledger.start("running");
    await ledger.report("running", 1);
    await ledger.api.call("PATCH", "", { outputTtlMs: TTL_MS / 6 });
    await ledger.start("short");
    for (const name of ["running", "short"]) await ledger.succeed(name);
    await age(stage, 0);
    await age(stage, TTL_MS / 2);
    ledger.expire("short");
    await ledger.checkByRef();
  },
  TEST_MS,
);

test(
  "a step of the database's clock expires no output",
  async () => {
    using stage = await startWithEndedJobs();
    stage.node.clock.stepWall(2 * TTL_MS);
    await age(stage, 0);
    await age(stage, 0);
    await stage.ledger.checkByRef();
  },
  TEST_MS,
);
