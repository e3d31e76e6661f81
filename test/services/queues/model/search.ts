/** Runs sequences, and shortens one that finds a difference. */
import { hastenDeferral } from "../../../simulation/cluster/hasten-deferral.ts";
import { hastenParking } from "../../../simulation/cluster/hasten-parking.ts";
import { watchParking } from "../../../simulation/cluster/watch-parking.ts";
import { SeededRandom } from "../../../support/seeded-random.ts";
import { randomClusterSequence } from "./cluster/random-steps.ts";
import { ClusterSession } from "./cluster/session.ts";
import { Difference } from "./difference.ts";
import { RandomFairSteps, randomFairSetUp } from "./fair/random-steps.ts";
import { InvariantChecker } from "./invariants.ts";
import { RandomKeySteps, randomKeySetUp } from "./keys/random-steps.ts";
import { KeySession } from "./keys/session.ts";
import { RandomMessageSteps, randomMessageSetUp } from "./messages/random-steps.ts";
import { MessageSession } from "./messages/session.ts";
import { watchDroppedSteps } from "./outputs/dropped-steps.ts";
import { RandomSteps } from "./random-steps.ts";
import { RandomRemovalSteps, randomRemovalSetUp } from "./removals/random-steps.ts";
import { RemovalSession } from "./removals/session.ts";
import { RandomRerunSteps, randomRerunSetUp } from "./reruns/random-steps.ts";
import { RerunSession } from "./reruns/session.ts";
import { Session } from "./session.ts";
import { randomSetUp } from "./set-ups.ts";

const STEPS_PER_SEED = 30;
/** One seed in this many runs on three nodes. */
const SEEDS_PER_CLUSTER = 20;
/** As many others run with limits and waiting workers. */
const REMOVAL_SEED = 10;
/** Three times as many have priorities and turns. */
const FAIR_SEEDS = [5, 12, 15];
/** Two in twenty have backlogs of keys that are limited or paused. */
const KEY_SEEDS = [3, 17];
/** As many recover dead workflows. */
const RERUN_SEEDS = [8, 19];
/** As many have conversations. */
const MESSAGE_SEEDS = [7, 14];
/** A shortage has its own generator, so that a seed has the same set-up with and without it. */
const SHORTAGE_SEED_OFFSET = 1_000_003;
const PARKING_SEED_OFFSET = 2_000_003;

/** Counts the sequences of this process in which thinning has removed a record, the unloaded coordinators, and each kind of parking and deferral. */
export const coverage = { thinnedCount: 0, unloadCount: 0, kinds: {} };

/** Returns null, or the failure: the `setUp`, the `steps` up to it, the `law` that is broken and a `message`. */
export function runSteps(setUp, steps) {
  const left = [...steps];
  return run(setUp, () => () => left.shift());
}

/**
 * Returns what a set-up needs to be short of memory: the level as `memory`, and `unloadsEvery` for the number of steps after which all
 * coordinators are unloaded.
 */
export function shortageOf(seed) {
  const random = new SeededRandom(seed + SHORTAGE_SEED_OFFSET);
  return { memory: random.pick(["short", "full"]), unloadsEvery: random.pick([1, 1, 2, 5]) };
}

/**
 * Returns what a set-up needs to park records before they are old: `parksAtOnce` for all those of jobs that are not running, or a budget of
 * `inlineBytes` that a few jobs exceed.
 */
export function earlyParkingOf(seed) {
  const random = new SeededRandom(seed + PARKING_SEED_OFFSET);
  return random.pick([{ parksAtOnce: true }, { parksAtOnce: true }, { inlineBytes: 1500 }, { inlineBytes: 4000 }]);
}

/**
 * `wanted` is "finished", "calls" or "fair" for a set-up with that feature, "cluster" for three nodes, "removals" for waiting workers,
 * "keys" for the limits and pauses of keys, "reruns" for the recovery of dead workflows, or "messages" for conversations.
 */
export function runSeed(seed, wanted = undefined, additions = {}) {
  const random = new SeededRandom(seed);
  if (wanted === "cluster" || (wanted === undefined && seed % SEEDS_PER_CLUSTER === 0)) {
    const { setUp, steps } = randomClusterSequence(random);
    return runSteps({ ...setUp, ...additions }, steps);
  }
  if (wanted === "removals" || (wanted === undefined && seed % SEEDS_PER_CLUSTER === REMOVAL_SEED)) {
    return runRandomSteps(random, { ...randomRemovalSetUp(random), ...additions }, RandomRemovalSteps);
  }
  if (wanted === "fair" || (wanted === undefined && FAIR_SEEDS.includes(seed % SEEDS_PER_CLUSTER))) {
    return runRandomSteps(random, { ...randomFairSetUp(random), ...additions }, RandomFairSteps);
  }
  if (wanted === "keys" || (wanted === undefined && KEY_SEEDS.includes(seed % SEEDS_PER_CLUSTER))) {
    return runRandomSteps(random, { ...randomKeySetUp(random), ...additions }, RandomKeySteps);
  }
  if (wanted === "reruns" || (wanted === undefined && RERUN_SEEDS.includes(seed % SEEDS_PER_CLUSTER))) {
    return runRandomSteps(random, { ...randomRerunSetUp(random), ...additions }, RandomRerunSteps);
  }
  if (wanted === "messages" || (wanted === undefined && MESSAGE_SEEDS.includes(seed % SEEDS_PER_CLUSTER))) {
    return runRandomSteps(random, { ...randomMessageSetUp(random), ...additions }, RandomMessageSteps);
  }
  return runRandomSteps(random, { ...randomSetUp(random, wanted), ...additions }, RandomSteps);
}

function runRandomSteps(random, setUp, Steps) {
  return run(setUp, (session) => {
    const steps = new Steps(random, session);
    let count = 0;
    return () => (count++ < (Steps.count ?? STEPS_PER_SEED) ? steps.next() : undefined);
  });
}

function sessionOf(setUp) {
  if (setUp.cluster) return new ClusterSession(setUp);
  if (setUp.reruns !== undefined) return new RerunSession(setUp);
  if (setUp.messages !== undefined) return new MessageSession(setUp, countKind);
  if (setUp.keySettings !== undefined) return new KeySession(setUp);
  return setUp.limits === undefined ? new Session(setUp) : new RemovalSession(setUp);
}

function countKind(kind) {
  coverage.kinds[kind] = (coverage.kinds[kind] ?? 0) + 1;
}

async function run(setUp, sourceOf) {
  using invariants = new InvariantChecker();
  using _droppedSteps = watchDroppedSteps();
  using patches = new DisposableStack();
  for (const undo of [...watchParking(countKind), hastenParking(() => setUp.parksAtOnce === true)]) patches.defer(undo);
  if (setUp.entriesPerKey !== undefined) patches.defer(hastenDeferral(setUp.entriesPerKey, countKind));
  const session = sessionOf(setUp);
  const nextStep = sourceOf(session);
  const steps = [];
  try {
    await session.start();
    if (setUp.memory !== undefined) session.node.setMemoryLevel(setUp.memory);
    for (let step = nextStep(); step !== undefined; step = nextStep()) {
      steps.push(step);
      await session.run(step);
      invariants.throwIfBroken();
      if (setUp.unloadsEvery !== undefined && steps.length % setUp.unloadsEvery === 0) coverage.unloadCount += await session.node.unload();
    }
    await session.finish();
    invariants.throwIfBroken();
    return null;
  } catch (error) {
    const isDifference = error instanceof Difference;
    return { setUp, steps, law: isDifference ? error.law : "an error", message: isDifference ? error.message : error.stack };
  } finally {
    session.node.crash();
    if (session.world?.streams.get("/jobs")?.records.some(({ isThinned }) => isThinned)) coverage.thinnedCount += 1;
  }
}

/** Drops steps, their options and parts of the set-up, for as long as the same law is broken. */
export async function shorten(failure) {
  let shortest = failure;
  const attempt = async (setUp, steps) => {
    const found = await runSteps(setUp, steps);
    if (found?.law === failure.law) shortest = found;
  };
  const without = (object, name) => Object.fromEntries(Object.entries(object).filter(([key]) => key !== name));
  for (let before = null; before !== shortest; ) {
    before = shortest;
    for (let index = shortest.steps.length - 1; index >= 0; index--) {
      if (index < shortest.steps.length) await attempt(shortest.setUp, shortest.steps.toSpliced(index, 1));
    }
  }
  const parts = Object.keys(shortest.setUp).filter(
    (name) => !["source", "cluster", "limits", "failsOver", "keySettings", "reruns", "messages"].includes(name),
  );
  for (const name of parts) await attempt(without(shortest.setUp, name), shortest.steps);
  for (let index = 0; index < shortest.steps.length; index++) {
    const options = Object.keys(shortest.steps[index]).filter(
      (name) => !["do", "name", "job", "settings", "state", "forMs", "value"].includes(name),
    );
    for (const name of options) {
      if (index < shortest.steps.length) await attempt(shortest.setUp, shortest.steps.with(index, without(shortest.steps[index], name)));
    }
  }
  return shortest;
}

export function formatFailure({ setUp, steps, message }) {
  return [message, `  set-up: ${JSON.stringify(setUp)}`, ...steps.map((step) => `  ${JSON.stringify(step)},`)].join("\n");
}
