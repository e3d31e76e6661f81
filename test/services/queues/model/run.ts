/**
 * Checks queues against their model: first the table of places and endings, and then random sequences.
 *
 *   bun test/services/queues/model/run.ts [--seeds COUNT] [--from SEED] [--no-table | --every-set-up]
 *
 * The table runs in two set-ups, or in five with `--every-set-up`.
 */
import { parseArgs } from "node:util";
import { closeSuite } from "../../../support/test-report.ts";
import { MORE_SET_UPS, placesAndEndings, SET_UPS } from "./places.ts";
import { formatFailure, runSeed, runSteps, shorten } from "./search.ts";

const { values } = parseArgs({
  options: {
    seeds: { type: "string", default: "300" },
    from: { type: "string", default: "1" },
    "no-table": { type: "boolean" },
    "every-set-up": { type: "boolean" },
  },
});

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

for (const setUp of values["no-table"] ? [] : values["every-set-up"] ? [...SET_UPS, ...MORE_SET_UPS] : SET_UPS) {
  for (const { name, steps } of placesAndEndings(setUp)) await judge(name, await runSteps(setUp, steps));
}
const first = Number(values.from);
for (let seed = first; seed < first + Number(values.seeds); seed++) {
  await judge(
    `seed ${seed}; repeat it with: bun test/services/queues/model/run.ts --no-table --from ${seed} --seeds 1`,
    await runSeed(seed),
  );
}
process.exit(closeSuite(passed, failed));
