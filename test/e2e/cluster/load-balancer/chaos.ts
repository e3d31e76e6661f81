/**
 * Runs three nodes on a real Postgres and MinIO behind a real HAProxy. The clients know only its address, and have their default settings.
 *
 *   bun test/e2e/cluster/load-balancer/chaos.ts [--seconds N] [--seed N] [--within SECONDS] [--fault NAME]... [--load NAME]...
 *                                               [--bucket-wal] [--nginx]
 *
 * The faults take turns for `--seconds`, and each occurs at least once. What must hold:
 *
 * - No call fails during a rolling restart or a drain. When a node dies or freezes, only an append that its client cannot retry may fail.
 * - With `--within`, sends, producers, reads and workers resume that soon after a death or a freeze, beyond a poll's own wait.
 * - Nothing is lost, repeated or reordered.
 *
 * `--nginx` uses the manual's settings for nginx, which promise less.
 * To add a load, write a function like the one in `loads/jobs.ts`, and list it in `LOADS`.
 */
import { parseArgs } from "node:util";
import { SeededRandom } from "../../../support/seeded-random.ts";
import { CHAOS_FLAGS, type ChaosRun, checkChoice, runChaos, unexpectedErrors } from "../chaos-run.ts";
import { problemsOf } from "../problems-of.ts";
import { FAULT_NAMES, Faults, isGraceful } from "./faults.ts";
import { BALANCED_NODE_FLAGS, exitWithout, startHaproxy, startNginx } from "./load-balancer.ts";
import { jobs } from "./loads/jobs.ts";
import { manyQueues } from "./loads/many-queues.ts";
import { officialProducer } from "./loads/official-producer.ts";
import { python } from "./loads/python.ts";
import { plainAppends, sharedAppends, singleReads } from "./loads/streams.ts";
import { tokens } from "./loads/tokens.ts";
import { group, topicAppends } from "./loads/topics.ts";
import { type Load, Traffic } from "./traffic.ts";

const LOADS: Readonly<Record<string, Load>> = {
  python,
  plainAppends,
  sharedAppends,
  singleReads,
  tokens,
  officialProducer,
  topicAppends,
  group,
  jobs,
  manyQueues,
};

const { values: flags } = parseArgs({
  options: {
    ...CHAOS_FLAGS,
    within: { type: "string" },
    fault: { type: "string", multiple: true, default: [...FAULT_NAMES] },
    load: { type: "string", multiple: true, default: Object.keys(LOADS) },
    "bucket-wal": { type: "boolean", default: false },
    nginx: { type: "boolean", default: false },
  },
});
const faultNames = flags.fault.map((name) => checkChoice("--fault", name, FAULT_NAMES));
const loadNames = flags.load.map((name) => checkChoice("--load", name, Object.keys(LOADS)));
if (flags.within !== undefined && !(Number(flags.within) > 0)) throw new Error(`--within is ${flags.within}, but must be above 0`);
exitWithout(flags.nginx ? "nginx" : "haproxy");

const nodeFlags = [
  ...BALANCED_NODE_FLAGS,
  // The test's Postgres runs without fsync.
  ...(flags["bucket-wal"] ? [] : ["--wal", "meta?allowUnsafe=true"]),
  // A run that needs no failover must not get one from a slow machine.
  ...(faultNames.every(isGraceful) ? ["--failover-timeout-ms", "60000"] : []),
];
process.exit(await runChaos({ title: "chaos behind a load balancer:", flags, flagsOf: () => nodeFlags }, run));

async function run({ cluster, verdicts, seconds, seed }: ChaosRun): Promise<void> {
  const ports = cluster.nodes.map((node) => node.ports);
  await using balancer = await (flags.nginx ? startNginx(ports) : startHaproxy(ports));
  await using traffic = new Traffic(balancer);
  const faults = new Faults(cluster, balancer, traffic, new SeededRandom(seed));

  const runProblems = await problemsOf(async () => {
    await Promise.all(loadNames.map((name) => LOADS[name]?.(traffic)));
    await traffic.untilCaughtUp();
    const endMs = performance.now() + seconds * 1000;
    do {
      for (const name of faultNames) await faults.inject(name);
    } while (performance.now() < endMs);
    return [];
  });
  verdicts.judge("the loads go on after every fault", runProblems);
  await traffic.finish(verdicts);
  verdicts.judge("the nodes log no unexpected error", unexpectedErrors(cluster));
  if (flags.within === undefined) return;
  const longPauses = faults.pauses.filter(({ beyondPollMs }) => beyondPollMs > 1000 * Number(flags.within));
  verdicts.judge(
    `the loads resume within ${flags.within} s, beyond a poll's wait`,
    longPauses.map(({ description }) => description),
  );
}
