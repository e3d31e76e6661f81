/**
 * Generates handlers, runs them in real workers against a real node, and checks the laws in `laws.ts`.
 *
 *   bun test/e2e/handlers/run.ts [--runtime NAME]... [--seeds 200] [--from 1] [--batch 200] [--shrink]
 *                                [--calls 0.35] [--failures 0.3] [--reruns 0.3] [--messages 0.2] [--client CHECKOUT]
 *
 * `workers.ts` lists the runtimes. `--batch` is the number of programs that run at once in each. `--client` uses the
 * clients of another checkout. `--calls` is the share of the programs that may call child jobs,
 * `--failures` that of those which are built around a failing step, `--reruns` that of the suitable jobs that die and are rerun,
 * and `--messages` that of the programs that take messages with `next`.
 */
import { parseArgs } from "node:util";
import { ServeProcess } from "../../client/serve-process.ts";
import { CURRENT_PROGRAM } from "../../support/pico-program.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";
import { closeSuite } from "../../support/test-report.ts";
import { THIS_CHECKOUT } from "../compatibility/checkout.ts";
import { extractRelease, FLOOR_COMMIT } from "../compatibility/release.ts";
import { runBatch, type Stage } from "./batch.ts";
import { generateCase } from "./generate.ts";
import type { History } from "./history.ts";
import { judge, LAWS } from "./laws.ts";
import type { Case } from "./program.ts";
import { shrink } from "./shrink.ts";
import { RUNTIMES } from "./workers.ts";

const REPEATS_MAX = 3;
/** These hold only if the handler's own work is short. */
const LAWS_OF_PAUSES = [4, 7, 9];
const LAW_WITH_DEADLINE = 6;

const { values: flags } = parseArgs({
  options: {
    runtime: { type: "string", multiple: true, default: ["node", "bun"] },
    seeds: { type: "string", default: "200" },
    from: { type: "string", default: "1" },
    batch: { type: "string", default: "200" },
    calls: { type: "string", default: "0.35" },
    failures: { type: "string", default: "0.3" },
    reruns: { type: "string", default: "0.3" },
    messages: { type: "string", default: "0.2" },
    shrink: { type: "boolean", default: false },
    client: { type: "string", default: THIS_CHECKOUT },
  },
});
const shares = {
  calls: Number(flags.calls),
  failures: Number(flags.failures),
  reruns: Number(flags.reruns),
  messages: Number(flags.messages),
};

process.exit(await main());

async function main(): Promise<number> {
  const unknown = flags.runtime.find((name) => !(name in RUNTIMES));
  if (unknown !== undefined) throw new Error(`unknown runtime ${unknown}; pass one of ${Object.keys(RUNTIMES).join(", ")}`);
  await using scratch = await makeTemporaryFolder();
  using release = await extractRelease(FLOOR_COMMIT);
  const cases = Array.from({ length: Number(flags.seeds) }, (_, index) => generateCase(Number(flags.from) + index, shares));
  const node = await ServeProcess.start(CURRENT_PROGRAM);
  const countFailures = async (runtime: string) => {
    const stage = {
      nodeUrl: node.picoUrl,
      workerCommand: await RUNTIMES[runtime](flags.client, scratch.path),
      releasedWorkerCommand: await RUNTIMES[runtime](release.checkout, scratch.path),
    };
    const failures = await findFailures(runtime, stage, cases, REPEATS_MAX);
    await printFailures(runtime, stage, failures);
    return failures.length;
  };
  const counts = await Promise.all(flags.runtime.map(countFailures)).finally(() => node.remove());
  const failedCount = counts.reduce((sum, count) => sum + count, 0);
  return closeSuite(cases.length * counts.length - failedCount, failedCount);
}

/** A case runs again if a busy machine can explain all that went wrong in it. Any other failure counts at once. */
async function findFailures(runtime: string, stage: Stage, cases: Case[], repeatsLeft: number): Promise<History[]> {
  const failures: History[] = [];
  const doubtful: Case[] = [];
  let rerunCount = 0;
  const batchSize = Number(flags.batch);
  for (let from = 0; from < cases.length; from += batchSize) {
    for (const history of await runBatch(stage, cases.slice(from, from + batchSize))) {
      if (history.replacement !== null) rerunCount += 1;
      const violations = judge(history);
      if (violations.length === 0) continue;
      const mayBeSlowness = violations.every(
        ({ law }) => law === LAW_WITH_DEADLINE || (LAWS_OF_PAUSES.includes(law) && history.wasStalled),
      );
      if (mayBeSlowness && repeatsLeft > 0) {
        console.log(`${runtime}: seed ${history.case.seed} runs again, since the machine may have been busy: ${violations[0].text}`);
        doubtful.push(history.case);
      } else failures.push(history);
    }
    console.log(
      `${runtime}: ${Math.min(from + batchSize, cases.length)} of ${cases.length} programs have run, ${rerunCount} were rerun, and ${failures.length} failed`,
    );
  }
  if (doubtful.length === 0) return failures;
  return [...failures, ...(await findFailures(runtime, stage, doubtful, repeatsLeft - 1))];
}

/** Prints the seeds that break each law, and the shortest history among them. */
async function printFailures(runtime: string, stage: Stage, failures: History[]): Promise<void> {
  for (const [number, statement] of Object.entries(LAWS)) {
    const violationOf = (history: History) => judge(history).find(({ law }) => law === Number(number));
    const broken = failures.filter(violationOf).sort((left, right) => left.events.length - right.events.length);
    if (broken.length === 0) continue;
    const example = flags.shrink ? await shrink(broken[0], Number(number), (cases) => runBatch(stage, cases)) : broken[0];
    console.log(`\nFAIL ${runtime}, law ${number}, ${broken.length} programs: ${statement}`);
    console.log(`seeds: ${broken.map((history) => history.case.seed).join(" ")}`);
    console.log(`${violationOf(example).text}\n${example}`);
    console.log(
      `to repeat: bun test/e2e/handlers/run.ts --runtime ${runtime} --from ${example.case.seed} --seeds 1 --calls ${shares.calls} --failures ${shares.failures} --reruns ${shares.reruns} --messages ${shares.messages} --shrink`,
    );
  }
}
