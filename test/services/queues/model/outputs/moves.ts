/**
 * The ways in which records move. Each has what comes `before`, the `move` itself, and the `place` of the job "a" before and after that.
 * An earlier job is in the packs from the start, so a pack has a predecessor. The stage can `pass` time and `skip` it.
 */
import { expectEqual } from "../difference.ts";
import { UPKEEP_MS } from "../set-ups.ts";

export const TTL_MS = 3_600_000;
/** Two of these are too large to stay inline. */
const LARGE = "x".repeat(40_000);
/** Older records are parked, unless their job is running. */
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

async function snooze(stage, name = "a") {
  await run(stage, name);
  await stage.ledger.snooze(name);
}

async function letRecordsAge(stage) {
  await stage.skip(INLINE_MS_MAX);
  await stage.pass(PAST_UPKEEP_MS);
}

async function park(stage, name = "a") {
  await snooze(stage, name);
  await letRecordsAge(stage);
}

async function goOn({ ledger }) {
  await ledger.report("a", "nearly done");
  await ledger.step("a", "shipped");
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
  "the first parking": {
    before: snooze,
    move: letRecordsAge,
    places: ["inline", "parked"],
  },
  "a later parking": {
    async before(stage) {
      await park(stage, "asleep");
      await snooze(stage);
    },
    move: letRecordsAge,
    places: ["inline", "parked"],
  },
  "the return of parked records and the trim of their pack": {
    async before(stage) {
      await park(stage);
      await park(stage, "asleep");
      await stage.ledger.wake("a");
    },
    async move(stage) {
      await goOn(stage);
      await stage.pass(PAST_UPKEEP_MS);
      expectEqual("an unused pack is trimmed", "the trim point", stage.parkedStream.startOffset > 0, true);
    },
    places: ["parked", "inline"],
  },
  "a second parking of the same job": {
    async before(stage) {
      await park(stage);
      await stage.ledger.wake("a");
    },
    async move(stage) {
      await goOn(stage);
      await stage.ledger.snooze("a");
      await letRecordsAge(stage);
    },
    places: ["parked", "parked"],
  },
  "a spill of a parked output": {
    before: park,
    move: ({ ledger }) => ledger.follow("a"),
    places: ["parked", "stream"],
  },
  "the cancel of a parked job and its pack": {
    before: park,
    async move(stage) {
      await stage.ledger.cancel("a");
      await stage.pass(PAST_UPKEEP_MS);
    },
    places: ["parked", "packed"],
  },
  "the delete of a parked output": {
    before: park,
    move: ({ ledger }) => ledger.delete("a"),
    places: ["parked", "nowhere"],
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
  // This pack may get the offset of one that a restore has lost.
  if (stage.parkedStream !== null) await park(stage, "asleep later");
  await stage.pass(PAST_UPKEEP_MS);
  await stage.restart();
  await ledger.checkByRef();
  await ledger.checkByName();
  await ledger.checkByRef();
}
