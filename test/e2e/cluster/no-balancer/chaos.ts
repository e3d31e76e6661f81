/**
 * Runs three nodes on a real Postgres and MinIO, without a load balancer. The clients know only the address of node 1, and have their
 * default settings.
 *
 *   bun test/e2e/cluster/no-balancer/chaos.ts [--seconds N] [--fault NAME]... [--load NAME]... [--round-ms N] [--secure]
 *
 * Each fault goes through all nodes in turn, so it reaches every client wherever that has gone meanwhile. After `replace`, none of the
 * earlier addresses is left. The faults take turns for `--seconds`, and each occurs at least once. What must hold:
 *
 * - Every load catches up while the node is away.
 * - So do a worker and a reader that have only just begun to wait at that node.
 * - No call fails during a drain. When a node dies or freezes, only an append that its client cannot retry may fail.
 * - Nothing is lost, repeated or reordered.
 *
 * `--secure` turns on TLS and tokens.
 */
import { parseArgs } from "node:util";
import { TestAuthority } from "../../../support/certificates.ts";
import { CHAOS_FLAGS, type ChaosRun, checkChoice, runChaos, unexpectedErrors } from "../chaos-run.ts";
import { queueCommands, streamCommands } from "../load-balancer/loads/commands.ts";
import { jobs } from "../load-balancer/loads/jobs.ts";
import { manyQueues } from "../load-balancer/loads/many-queues.ts";
import { python, pythonGroupAndResults } from "../load-balancer/loads/python.ts";
import { results } from "../load-balancer/loads/results.ts";
import { plainAppends, sharedAppends, singleReads } from "../load-balancer/loads/streams.ts";
import { group, topicAppends } from "../load-balancer/loads/topics.ts";
import { type Load, Traffic } from "../load-balancer/traffic.ts";
import { PicoCommand } from "../pico-command.ts";
import { problemsOf } from "../problems-of.ts";
import { FAULTS, type Stage } from "./faults.ts";
import { IdleClients } from "./idle-clients.ts";
import { Nodes } from "./nodes.ts";
import { ResultCommands } from "./result-commands.ts";

const LOADS: Readonly<Record<string, Load>> = {
  plainAppends,
  sharedAppends,
  singleReads,
  topicAppends,
  group,
  jobs,
  manyQueues,
  results,
  python,
  pythonGroupAndResults,
  streamCommands,
  queueCommands,
};
/** Passes the `Security` to the second process, as JSON. */
const SECURITY_VARIABLE = "CHAOS_SECURITY";

interface Security {
  readonly token: string;
  readonly authorityPath: string;
  readonly nodeFlags: readonly string[];
}

/** The clients that are started anew for each fault. */
interface Waiters {
  readonly resultCommands: ResultCommands;
  readonly idleClients: IdleClients;
}

const { values: flags } = parseArgs({
  options: {
    ...CHAOS_FLAGS,
    fault: { type: "string", multiple: true, default: Object.keys(FAULTS) },
    load: { type: "string", multiple: true, default: Object.keys(LOADS) },
    "round-ms": { type: "string", default: "100" },
    secure: { type: "boolean", default: false },
  },
});
const faultNames = flags.fault.map((name) => checkChoice("--fault", name, Object.keys(FAULTS)));
const loadNames = flags.load.map((name) => checkChoice("--load", name, Object.keys(LOADS)));
const roundMs = Number(flags["round-ms"]);
if (!(roundMs > 0)) throw new Error(`--round-ms is ${flags["round-ms"]}, but must be above 0`);
const security: Security | null = JSON.parse(process.env[SECURITY_VARIABLE] ?? "null");
if (flags.secure && security === null) process.exit(await runSecured());

// The test's Postgres runs without fsync.
const nodeFlags = ["--wal", "meta?allowUnsafe=true", ...(security?.nodeFlags ?? [])];
process.exit(await runChaos({ title: "chaos without a load balancer:", flags, flagsOf: () => nodeFlags }, run));

/** Runs this program again, because a process reads the authorities that it trusts when it starts. */
async function runSecured(): Promise<number> {
  using authority = new TestAuthority();
  const token = (await PicoCommand.run(["auth", "generate"])).output.trim();
  const nodeFlags = [...authority.issue().flags, "--auth", "required", "--auth-bootstrap-token", token];
  const settings: Security = { token, authorityPath: authority.rootPath, nodeFlags };
  const env = { ...process.env, NODE_EXTRA_CA_CERTS: authority.rootPath, [SECURITY_VARIABLE]: JSON.stringify(settings) };
  return await Bun.spawn([process.execPath, ...process.argv.slice(1)], { env, stdio: ["ignore", "inherit", "inherit"] }).exited;
}

async function run({ cluster, verdicts, seconds }: ChaosRun): Promise<void> {
  const nodes = new Nodes(cluster, security?.token);
  const addresses = { url: nodes.urlOf(1), durableStreamsUrl: nodes.urlOf(1, "durableStreams") };
  await using traffic = new Traffic({ ...addresses, token: security?.token, authorityPath: security?.authorityPath }, { roundMs });

  const runProblems = await problemsOf(async () => {
    await Promise.all(loadNames.map((name) => LOADS[name]?.(traffic)));
    const waiters = { resultCommands: await ResultCommands.start(traffic), idleClients: new IdleClients(traffic) };
    await traffic.untilCaughtUp();
    const endMs = performance.now() + seconds * 1000;
    do {
      for (const name of faultNames) {
        for (const nodeId of nodes.ids) await inject(name, nodeId, { cluster, nodes, traffic }, waiters);
      }
    } while (performance.now() < endMs);
    return [];
  });
  verdicts.judge("the loads go on while a node is away", runProblems);
  await traffic.finish(verdicts);
  verdicts.judge("the nodes log no unexpected error", unexpectedErrors(cluster));
}

async function inject(name: string, nodeId: number, stage: Stage, { resultCommands, idleClients }: Waiters): Promise<void> {
  const { nodes, traffic } = stage;
  const fault = FAULTS[name];
  if (fault === undefined) throw new Error(`there is no fault ${name}`);
  const begin = async (): Promise<void> => {
    traffic.phase = { name: `the ${name} of node ${nodeId}`, isGraceful: fault.isGraceful };
    const startedMs = performance.now();
    await fault.begin(stage, nodeId);
    await traffic.untilCaughtUp();
    const tookSeconds = ((performance.now() - startedMs) / 1000).toFixed(1);
    console.log(`${new Date().toISOString()} ${traffic.phase.name}: caught up after ${tookSeconds} s, last with ${traffic.slowestName}`);
  };
  const url = nodes.urlOf(nodeId);
  await resultCommands.waitDuring(url, () => idleClients.waitDuring(url, begin));
  await fault.end(stage, nodeId);
  await traffic.untilCaughtUp();
}
