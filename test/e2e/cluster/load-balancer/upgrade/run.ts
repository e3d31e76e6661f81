/**
 * Upgrades three nodes of the floor release one at a time, as `docs/operate/upgrading.md` says, on a real Postgres and MinIO behind
 * a real HAProxy. One node goes back on the way, and all restart once more at the end. The old clients, in TypeScript and Python,
 * keep working. The new ones join them once all nodes are upgraded.
 *
 *   ./compile.sh && bun test/e2e/cluster/load-balancer/upgrade/run.ts [--bucket-wal] [--failover-timeout-ms N] [--keep-logs]
 *       [--backlog-queues N] [--backlog-jobs N] [--memory-limit SIZE] [--short]
 *
 * It takes five to ten minutes. `--short` takes two, and leaves out the backlogs, waiting parents, dead jobs and packed results.
 * The new nodes run `dist/pico`, or the executable that `PICO_TEST_PROGRAM` names. `--backlog-jobs` counts for each queue and phase.
 * Many large backlogs and a low `--memory-limit` make the queues take turns in memory.
 *
 * What must hold:
 *
 * - The jobs of every phase finish once, no step runs again, and every client reads their results and progress.
 * - No call fails, not even an append that its client does not retry.
 * - The backlogs, waiting parents, dead jobs and packed results that the old client leaves in every phase are complete after the upgrade.
 * - Workflows that old workers leave asleep, retrying or dead in every phase are finished by old workers, and also by new ones.
 * - A fair queue that the old release has filled keeps its order.
 * - The features in `features/` work on the queues, jobs and schedules that the old release has stored.
 * - After the upgrade, the old release refuses to start.
 * - No node is fenced.
 *
 * Use an idle machine: a node whose heartbeats are 2 s late counts as silent, and plain appends to its streams then fail.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { freePort } from "../../../../../scripts/free-port.ts";
import { isMinioThere, startMinio } from "../../../../../scripts/minio.ts";
import { isPostgresThere, startPostgres } from "../../../../../scripts/postgres.ts";
import * as newClient from "../../../../../src/client/index.ts";
import { closeWithoutMinio } from "../../../../support/minio-suite.ts";
import { closeWithoutPostgres } from "../../../../support/postgres-suite.ts";
import { closeSuite, SuiteVerdicts } from "../../../../support/test-report.ts";
import { THIS_CHECKOUT } from "../../../compatibility/checkout.ts";
import { extractRelease, FLOOR_COMMIT, isReleaseThere, type ReleasedSources } from "../../../compatibility/release.ts";
import { unexpectedErrors } from "../../chaos-run.ts";
import type { NodeProcess } from "../../node-process.ts";
import { PostgresCluster } from "../../postgres-cluster.ts";
import { problemsOf } from "../../problems-of.ts";
import { TestNode } from "../../test-node.ts";
import { BALANCED_NODE_FLAGS, exitWithout, startHaproxy } from "../load-balancer.ts";
import { jobs } from "../loads/jobs.ts";
import { plainAppends, singleReads } from "../loads/streams.ts";
import { group } from "../loads/topics.ts";
import { Traffic } from "../traffic.ts";
import {
  type Application,
  type ApplicationOptions,
  type ClientModule,
  childQueueOf,
  startPython,
  startTypeScript,
  WAIT_MS_MAX,
} from "./application.ts";
import { Backlogs } from "./backlogs.ts";
import { DeadJobs } from "./dead-jobs.ts";
import { Failures } from "./failures.ts";
import { checkFairOrder, fillFairQueue } from "./fair-queue.ts";
import { Conversations } from "./features/conversations.ts";
import { FailedWorkflows } from "./features/failed-workflows.ts";
import { KeyLimits } from "./features/key-limits.ts";
import { LostReceives } from "./features/lost-receives.ts";
import { ScheduledJob } from "./features/scheduled-job.ts";
import { finishedStreamOf, problemsOfFinishedJobs } from "./finished-jobs.ts";
import type { Clients, Leftover } from "./leftover.ts";
import { checkOutputs, type Job, Orders } from "./orders.ts";
import { PackedResults } from "./packed-results.ts";
import { ParkedWorkflows, type StartApplication } from "./parked-workflows.ts";
import { type Age, Rollout } from "./rollout.ts";
import { WaitingParents } from "./waiting-parents.ts";

const NODE_IDS = [1, 2, 3];
/** Each is also the name of the queue that its old and new workers share. */
const LANGUAGES = ["typescript", "python"] as const;
const AGES = ["old", "new"] as const;
/** After these, the only old node is the one that has gone back. */
const MIXED_REPLACEMENTS = [
  [1, "new"],
  [2, "new"],
  [1, "old"],
  [3, "new"],
] as const;
const ROUND_MS = 500;
/** Only uploaded records show that results are packed, and each phase waits for that. */
const UPLOAD_FLAGS = ["--wal-upload-interval-ms", "5000"];

const { values: flags } = parseArgs({
  options: {
    "bucket-wal": { type: "boolean", default: false },
    // A slow machine must not cause a failover.
    "failover-timeout-ms": { type: "string", default: "60000" },
    "keep-logs": { type: "boolean", default: false },
    "backlog-queues": { type: "string", default: "6" },
    "backlog-jobs": { type: "string", default: "500" },
    "memory-limit": { type: "string" },
    short: { type: "boolean", default: false },
  },
});
exitWithout("haproxy");
process.exit(await main());

async function main(): Promise<number> {
  if (!isMinioThere()) return closeWithoutMinio();
  if (!isPostgresThere()) return closeWithoutPostgres();
  if (!isReleaseThere()) return closeSuite(0, 0, 1);
  using release = await extractRelease(FLOOR_COMMIT);
  await using servers = new AsyncDisposableStack();
  const minio = servers.adopt(await startMinio(), (server) => server.stop());
  const database = servers.adopt(await startPostgres(null, ["fsync=off"]), (server) => server.stop());
  const walFlags = flags["bucket-wal"] ? [] : ["--wal", "meta?allowUnsafe=true"];
  const memoryFlags = flags["memory-limit"] === undefined ? [] : ["--memory-limit", flags["memory-limit"]];
  const sqsPorts = await Promise.all(NODE_IDS.map(() => freePort()));
  const storage = minio.uri("/upgrade");
  await using cluster = await PostgresCluster.start({
    metadata: database.url(),
    storage,
    environment: minio.environment,
    program: release.program,
    flagsOf: (nodeId) => [
      ...["--sqs-listen", `127.0.0.1:${sqsPorts[nodeId - 1]}`],
      ...BALANCED_NODE_FLAGS,
      ...UPLOAD_FLAGS,
      ...walFlags,
      ...memoryFlags,
      "--failover-timeout-ms",
      flags["failover-timeout-ms"],
    ],
  });

  const verdicts = new SuiteVerdicts();
  await upgradeUnderLoad(cluster, release, sqsPorts, verdicts);
  await using lateNode = await TestNode.create(undefined, minio.environment);
  lateNode.program = release.program;
  const lateFlags = ["--node-id", String(NODE_IDS.length + 1), "--meta-url", database.url(), "--storage", storage, ...walFlags];
  verdicts.judge("an old node refuses to start afterwards", await problemsOfLateStart(lateNode.spawn(...lateFlags)));
  const logLines = cluster.nodes.flatMap(({ logPath }) => readFileSync(logPath, "utf8").split("\n"));
  const fenceLines = logLines.filter((line) => line.includes("fence"));
  verdicts.judge("no node is fenced", fenceLines);
  verdicts.judge("the nodes log no unexpected error", unexpectedErrors(cluster));
  if (verdicts.failed > 0 || flags["keep-logs"]) console.log(`logs of the nodes are kept in ${cluster.keepLogs()}`);
  return verdicts.close();
}

async function upgradeUnderLoad(
  cluster: PostgresCluster,
  release: ReleasedSources,
  sqsPorts: readonly number[],
  verdicts: SuiteVerdicts,
): Promise<void> {
  const oldClient: ClientModule = await import(join(release.checkout, "src/client/index.ts"));
  const ports = cluster.nodes.map((node) => node.ports);
  await using balancer = await startHaproxy(ports);
  await using traffic = new Traffic(balancer, { Client: oldClient.PicoClient, roundMs: ROUND_MS });
  const { client } = traffic;
  const rollout = new Rollout(cluster, balancer, traffic, release.program);
  const failures = new Failures(traffic, rollout);
  const orders = new Orders(client);
  const clients: Clients = { old: client, new: new newClient.PicoClient({ url: balancer.url }) };

  function starterOf(language: (typeof LANGUAGES)[number]): StartApplication {
    return async (age, queue, onStep) => {
      const name = `the ${age} client of the queue ${queue}`;
      const onError = (error: string, hasJob: boolean): void => failures.noteWorkerError(name, error, hasJob);
      const options: ApplicationOptions = { name, queue, traffic, onStep, onError };
      if (language === "python") return startPython(options, age === "old" ? release.checkout : THIS_CHECKOUT);
      return startTypeScript(options, age === "old" ? oldClient : newClient, failures.countingFetch);
    };
  }

  const largeLeftovers: Leftover[] = [
    new Backlogs(clients, cluster, { queueCount: Number(flags["backlog-queues"]), jobsPerPhase: Number(flags["backlog-jobs"]) }),
    new WaitingParents(clients, traffic),
    new DeadJobs(clients, cluster, oldClient),
    new PackedResults(clients, cluster),
  ];
  const leftovers: Leftover[] = [
    ...(flags.short ? [] : largeLeftovers),
    new KeyLimits(clients),
    ...AGES.flatMap((age) => [
      ...LANGUAGES.map((language) => new ParkedWorkflows(client, language, age, starterOf(language))),
      new FailedWorkflows(clients, age),
    ]),
    new ScheduledJob(clients),
    new Conversations(clients, cluster, rollout),
    new LostReceives(clients, cluster, sqsPorts),
  ];

  await createQueues(client);
  for (const leftover of leftovers) await leftover.create();
  await fillFairQueue(client);
  const applications: Application[] = [];
  async function startApplications(age: Age): Promise<void> {
    for (const language of LANGUAGES) {
      const application = await starterOf(language)(age, language, (id, step, ref) => orders.noteStep(id, step, ref));
      applications.push(application);
      traffic.repeat(() => orders.run(application, "napping"));
    }
  }

  const finishedSamples: Job[] = [];
  async function addJobsOfPhase(): Promise<void> {
    for (const application of applications) await orders.park(application);
    finishedSamples.push(...(await Promise.all(applications.map((application) => orders.run(application, "quick")))));
    await checkOutputs(applications, finishedSamples);
    await Promise.all(leftovers.map((leftover) => leftover.add()));
    for (const queue of LANGUAGES) console.log(`  the queue ${queue} is on node ${(await client.queue(queue).describe()).nodeId}`);
  }

  const runProblems = await problemsOf(async () => {
    await failures.startUnretriedAppends(oldClient);
    // Of these, only `plainAppends` writes with the new client.
    await Promise.all([plainAppends, singleReads, group, jobs].map((load) => load(traffic)));
    await startApplications("old");
    await addJobsOfPhase();

    for (const [nodeId, age] of MIXED_REPLACEMENTS) {
      await rollout.replace(nodeId, age);
      await addJobsOfPhase();
    }
    await rollout.replace(1, "new");
    await startApplications("new");
    await addJobsOfPhase();
    await orders.release(applications);

    for (const nodeId of NODE_IDS) await rollout.replace(nodeId, "new");
    await checkFairOrder(client);
    for (const leftover of leftovers) verdicts.judge(leftover.claim, await problemsOf(() => leftover.finish()));
    return [];
  });
  verdicts.judge("the upgrade goes through all its phases", runProblems);
  await traffic.finish(verdicts);
  failures.print();
  verdicts.judge("no attempt of a job fails", failures.jobErrors);
  // Jobs may still be parked then, so the other checks would only time out.
  if (runProblems.length > 0) return;

  verdicts.judge("every job and every step has run once", await problemsOf(() => orders.problems()));
  const outputProblems = await problemsOf(async () => {
    const allJobs = orders.withChildren(orders.sent);
    await checkOutputs(applications, allJobs);
    console.log(`${applications.length} clients have each read the outputs of ${allJobs.length} jobs`);
    return [];
  });
  verdicts.judge("every client reads every output after the restart", outputProblems);
  const recordProblems = await problemsOf(() => problemsOfFinishedJobs(client, orders.sent, rollout.lastOldExitAtMs));
  verdicts.judge("every ending has its record", recordProblems);
}

async function problemsOfLateStart(oldNode: NodeProcess): Promise<readonly string[]> {
  const outcome = await oldNode.ready(WAIT_MS_MAX).then(() => "it has started", String);
  // Once the new nodes have stored a snapshot, the old one meets that before it reaches the log.
  const namesVersion = /command version|metadata row \w+ has unsupported version/.test(oldNode.logTail());
  return oldNode.hasExited && namesVersion ? [] : [outcome];
}

async function createQueues(client: newClient.PicoClient): Promise<void> {
  for (const queue of LANGUAGES) {
    await client.queue(queue).create({ finishedJobs: finishedStreamOf(queue) });
    await client.queue(childQueueOf(queue)).create();
  }
}
