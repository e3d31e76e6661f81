/**
 * Checks queues against their model: first the table of places and endings, and then random sequences.
 *
 *   bun test/services/queues/model/run.ts [--seeds COUNT] [--from SEED] [--with finished|calls|fair|cluster|removals|keys|reruns|messages]
 *     [--memory] [--parking] [--no-table | --half-table | --every-set-up]
 *
 * The table runs in two set-ups, or in seven with `--every-set-up`. It has each place with each ending twice, with and without a restart
 * between them. `--half-table` takes the two in turn, and the second set-up starts with the other one.
 *
 * `--every-set-up` adds the tables of families and of restores. `--with` gives each seed that feature, three nodes,
 * limits and waiting workers, limited and paused keys, reruns and redrives, or conversations.
 * Some seeds are short of memory, and unload their queues between steps. With `--memory`, all sequences do.
 * Some seeds also park outputs and steps long before a server would. With `--parking`, all sequences do.
 */
import { parseArgs } from "node:util";
import { DEFERRAL_KINDS } from "../../../simulation/cluster/hasten-deferral.ts";
import { PARKING_KINDS } from "../../../simulation/cluster/watch-parking.ts";
import { closeSuite } from "../../../support/test-report.ts";
import { FAMILY_ENDINGS, WITH_CALLS } from "./calls/endings.ts";
import { RESTORE_SET_UPS, restoreSequences } from "./cluster/restores.ts";
import { MORE_SET_UPS, placesAndEndings, SET_UPS } from "./places.ts";
import { coverage, earlyParkingOf, formatFailure, runSeed, runSteps, shortageOf, shorten } from "./search.ts";

const { values } = parseArgs({
  options: {
    seeds: { type: "string", default: "300" },
    from: { type: "string", default: "1" },
    with: { type: "string" },
    memory: { type: "boolean" },
    parking: { type: "boolean" },
    "no-table": { type: "boolean" },
    "half-table": { type: "boolean" },
    "every-set-up": { type: "boolean" },
  },
});

/** From this many seeds on, the run fails unless a source is thinned, jobs are deferred, and records are parked, unparked and trimmed. */
const SEEDS_FOR_COVERAGE = 40;
/** One seed in this many is short of memory. */
const SEEDS_PER_SHORTAGE = 3;
/** These of every seven seeds park early. No other share depends on that number, so each kind of set-up is among them. */
const EARLY_PARKING_SEEDS = [1, 4, 6];

let passed = 0;
let failed = 0;
/** Shortening takes long, and one fault usually fails many sequences. So only the first to break each law is printed. */
const brokenLaws = new Set();

async function judge(name, failure) {
  if (failure === null) {
    passed += 1;
    return;
  }
  failed += 1;
  if (brokenLaws.has(failure.law)) return;
  brokenLaws.add(failure.law);
  console.log(`FAILED ${name}\n${formatFailure(await shorten(failure))}\n`);
}

async function runFromTable(name, setUp, steps) {
  const shortage = values.memory ? { memory: "short", unloadsEvery: 1 } : {};
  const parking = values.parking ? { parksAtOnce: true } : {};
  await judge(name, await runSteps({ ...setUp, ...shortage, ...parking }, steps));
}

const setUps = values["no-table"] ? [] : values["every-set-up"] ? [...SET_UPS, ...MORE_SET_UPS] : SET_UPS;
for (const [setUpIndex, setUp] of setUps.entries()) {
  const isInTurn = (_, index) => index % 2 === (Math.floor(index / 2) + setUpIndex) % 2;
  const table = [...placesAndEndings(values.parking ? { ...setUp, parksAtOnce: true } : setUp)];
  for (const { name, steps } of values["half-table"] ? table.filter(isInTurn) : table) await runFromTable(name, setUp, steps);
}
if (values["every-set-up"]) {
  for (const { name, steps } of FAMILY_ENDINGS.flat()) await runFromTable(name, WITH_CALLS, steps);
  for (const setUp of RESTORE_SET_UPS) {
    for (const { name, steps } of restoreSequences()) await runFromTable(name, setUp, steps);
  }
}
const withFlag = values.with === undefined ? "" : ` --with ${values.with}`;
const memoryFlag = values.memory ? " --memory" : "";
const parkingFlag = values.parking ? " --parking" : "";
const first = Number(values.from);
for (let seed = first; seed < first + Number(values.seeds); seed++) {
  const shortage = values.memory || seed % SEEDS_PER_SHORTAGE === 0 ? shortageOf(seed) : {};
  const parking = values.parking || EARLY_PARKING_SEEDS.includes(seed % 7) ? earlyParkingOf(seed) : {};
  await judge(
    `seed ${seed}; repeat it with: bun test/services/queues/model/run.ts --no-table --from ${seed} --seeds 1${withFlag}${memoryFlag}${parkingFlag}`,
    await runSeed(seed, values.with, { ...shortage, ...parking }),
  );
}
console.log(`the source was thinned in ${coverage.thinnedCount} sequences, and ${coverage.unloadCount} coordinators were unloaded`);
const kinds = [...PARKING_KINDS, ...DEFERRAL_KINDS];
for (const kind of kinds) console.log(`${kind}: ${coverage.kinds[kind] ?? 0}`);
for (const [kind, count] of Object.entries(coverage.kinds)) if (!kinds.includes(kind)) console.log(`${kind}: ${count}`);
const isCovered = coverage.thinnedCount > 0 && kinds.every((kind) => kind in coverage.kinds);
if (values.with === undefined && Number(values.seeds) >= SEEDS_FOR_COVERAGE && !isCovered) failed += 1;
process.exit(closeSuite(passed, failed));
