/**
 * The ways in which records move. Each has what comes `before`, the `move` itself, and the `place` of the job "a" before and after that.
 * An earlier job is in the packs from the start, so a pack has a predecessor. The stage can `pass` time and `skip` it.
 */
import { UPKEEP_MS } from "../set-ups.ts";

export const TTL_MS = 3_600_000;
/** Two of these are too large to stay inline. */
const LARGE = "x".repeat(40_000);
/** Older records get a stream. */
const INLINE_MS_MAX = 600_000;
const PAST_UPKEEP_MS = UPKEEP_MS + 1000;

export async function packEarlierJob(stage) {
  await finish(stage, "earlier");
  await stage.pass(PAST_UPKEEP_MS);
}

async function run({ ledger }, name = "a") {
  await ledger.start(name);
  await ledger.report(name, `${name} is half done`);
  await ledger.step(name, `${name} is charged`);
}

async function finish(stage, name = "a") {
  await run(stage, name);
  await stage.ledger.succeed(name);
}

async function finishAndPack(stage) {
  await finish(stage);
  await stage.pass(PAST_UPKEEP_MS);
}

export const MOVES = {
  "a pack": {
    before: finish,
    move: (stage) => stage.pass(PAST_UPKEEP_MS),
    places: ["inline", "packed"],
  },
  "the end of a job and its pack": {
    before: run,
    async move(stage) {
      await stage.ledger.succeed("a");
      await stage.pass(PAST_UPKEEP_MS);
    },
    places: ["inline", "packed"],
  },
  "a spill for a page that follows midway": {
    before: run,
    async move({ ledger }) {
      await ledger.follow("a");
      await ledger.report("a", "nearly done");
    },
    places: ["inline", "stream"],
  },
  "a spill of large reports and steps": {
    async before(stage) {
      await run(stage);
      await stage.ledger.report("a", LARGE);
      await stage.ledger.step("a", LARGE);
    },
    async move({ ledger }) {
      await ledger.report("a", LARGE);
      await ledger.step("a", LARGE);
    },
    places: ["inline", "stream"],
  },
  "a spill of old records": {
    before: run,
    async move(stage) {
      await stage.skip(INLINE_MS_MAX);
      await stage.pass(PAST_UPKEEP_MS);
    },
    places: ["inline", "stream"],
  },
  "a spill of a packed output": {
    before: finishAndPack,
    async move(stage) {
      await stage.ledger.follow("a");
      await stage.pass(PAST_UPKEEP_MS);
    },
    places: ["packed", "stream"],
  },
  "a renewal": {
    async before(stage) {
      await finishAndPack(stage);
      await stage.skip(TTL_MS / 5);
    },
    async move(stage) {
      await stage.ledger.read("a");
      await stage.pass(PAST_UPKEEP_MS);
    },
    places: ["packed", "packed"],
  },
  "the delete of a packed output": {
    before: finishAndPack,
    async move(stage) {
      await stage.ledger.delete("a");
      await stage.pass(PAST_UPKEEP_MS);
    },
    places: ["packed", "nowhere"],
  },
  "a discard of the results in every place": {
    async before(stage) {
      await finish(stage, "followed");
      await stage.pass(PAST_UPKEEP_MS);
      await stage.ledger.follow("followed");
      await run(stage, "running");
      await finish(stage);
    },
    async move(stage) {
      await stage.ledger.discardResults(stage.first.core.metadata.databaseNowMs());
      await stage.pass(PAST_UPKEEP_MS);
    },
    places: ["inline", "nowhere"],
  },
  "the pack of a deleted output's marker": {
    async before(stage) {
      await finishAndPack(stage);
      await stage.ledger.delete("a");
    },
    move: (stage) => stage.pass(PAST_UPKEEP_MS),
    places: ["nowhere", "nowhere"],
  },
};

/** Checks the laws, and again after the queue has made another pack in the same block, and after every output has been spilled. */
export async function checkAftermath(stage) {
  const { ledger } = stage;
  await ledger.checkByRef();
  await finish(stage, "later");
  await stage.pass(PAST_UPKEEP_MS);
  await stage.restart();
  await ledger.checkByRef();
  await ledger.checkByName();
  await ledger.checkByRef();
}
