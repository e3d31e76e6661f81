/**
 * Runs three nodes on a real Postgres and MinIO, and three worker processes whose handlers are slow or throw now and then. They work off
 * a queue with a stream of its own, and an ordered one on an elastic topic whose segments are split, merged and moved throughout. Each
 * round kills a worker, and kills, pauses or restarts a queue's coordinator.
 *
 *   bun test/e2e/cluster/queues/chaos.ts [--seconds N] [--seed N]
 *
 * It lasts `--seconds`, and at least one round, in which the coordinator is killed and fenced. `job-check.ts` and `outcome-check.ts` have the checks.
 */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { PicoClient, type PicoQueue } from "../../../../src/client/index.ts";
import { SeededRandom } from "../../../support/seeded-random.ts";
import { CHAOS_FLAGS, type ChaosRun, runChaos } from "../chaos-run.ts";
import { eventually } from "../eventually.ts";
import { problemsOf } from "../problems-of.ts";
import { type Fault, NodeFaults } from "../topics/node-faults.ts";
import { Operator, SEGMENTS_MAX } from "../topics/operator.ts";
import { type Entry, findProblems, type Job } from "./job-check.ts";
import { findOutcomeProblems, hasOutput, type SentJob } from "./outcome-check.ts";

const QUEUES = ["plain", "ordered"] as const;
const FAULTS: readonly Fault[] = ["kill -9 until fenced", "pause until fenced", "graceful restart", "kill -9"];
const KEYS = 12;
const SEND_PAUSE_MS = 60;
const PROGRESS_MS_MAX = 120_000;
const RETRY = { attemptsMax: Number.POSITIVE_INFINITY, totalMs: PROGRESS_MS_MAX, pauseMsMax: 500 };

const { values: flags } = parseArgs({ options: CHAOS_FLAGS });

process.exit(await runChaos({ title: "queue chaos:", flags }, run));

async function run({ cluster, verdicts, seconds, seed }: ChaosRun): Promise<void> {
  const random = new SeededRandom(seed);
  const urls = cluster.portsFrom(1).map((port) => `http://127.0.0.1:${port}`);
  const clientAt = (at: number) => new PicoClient({ url: urls[at % urls.length] ?? "", retry: RETRY });
  await clientAt(0)
    .topic("/ordered")
    .create({ segments: { min: 1, max: SEGMENTS_MAX } });
  const settings = { leaseMs: 2000, attemptsMax: null, backoffMs: 20, backoffMaxMs: 200, historyMax: 100_000 };
  for (const name of QUEUES)
    await clientAt(0)
      .queue(name)
      .create({ ...settings, ordered: name === "ordered" });
  const path = join(cluster.node(1).folder, "jobs.jsonl");
  writeFileSync(path, "");
  const startWorker = (at: number) =>
    Bun.spawn([process.execPath, join(import.meta.dir, "worker.ts"), urls[at] ?? "", path, ...QUEUES], {
      stdio: ["ignore", "ignore", "inherit"],
    });
  const workers = urls.map((_, at) => startWorker(at));
  const faults = new NodeFaults(cluster, random);
  const operator = new Operator(cluster, random, { elastic: "/ordered" });
  const stopping = new AbortController();
  const sent: Record<string, SentJob[]> = { plain: [], ordered: [] };
  const senders = QUEUES.flatMap((name) =>
    Array.from({ length: KEYS }, (_, at) => sendJobs(clientAt(at).queue(name), `k${at}`, sent[name] ?? [], stopping.signal)),
  );
  const sending = problemsOf(() => Promise.all(senders).then(() => []));
  const readEntries = (): Entry[] =>
    readFileSync(path, "utf8")
      .split("\n")
      .slice(0, -1)
      .map((line) => JSON.parse(line));
  const untilRecovered = (what: string, condition: () => Promise<boolean>) => {
    const poll = () =>
      Bun.sleep(200)
        .then(() => faults.restartFenced())
        .then(condition);
    return eventually(what, poll, PROGRESS_MS_MAX);
  };

  const runRounds = async (): Promise<void> => {
    for (let round = 0, endMs = performance.now() + seconds * 1000; round === 0 || performance.now() < endMs; round++) {
      const before = readEntries().length;
      const acknowledged = () =>
        new Set(
          readEntries()
            .slice(before)
            .flatMap(({ event, queue }) => (event === "acknowledged" ? queue : [])),
        );
      await untilRecovered("both queues make progress", async () => acknowledged().size === QUEUES.length);
      const { nodeId: coordinator } = await clientAt(0).queue(random.pick(QUEUES)).describe();
      const at = random.below(workers.length);
      if (workers[at]?.exitCode !== null) throw new Error(`a worker exited with ${workers[at]?.exitCode}`);
      workers[at]?.kill("SIGKILL");
      workers[at] = startWorker(at);
      await faults.inject(FAULTS[round] ?? random.pick(FAULTS), coordinator);
    }
  };
  const isEmpty = async (name: string) => {
    const { ready, leased, delayed } = await clientAt(0).queue(name).describe();
    return ready + leased + delayed === 0;
  };
  const runProblems = await problemsOf(async () => {
    await runRounds().finally(() => {
      stopping.abort();
      return Promise.all([operator.stop(), sending]);
    });
    for (const name of QUEUES) await untilRecovered(`the queue ${name} is empty`, () => isEmpty(name));
    for (const worker of workers) worker.kill("SIGTERM");
    const exitCodes = await Promise.all(workers.map(({ exited }) => exited));
    // A worker that is still starting does not handle the signal yet.
    return exitCodes
      .filter((code, at) => code !== 0 && workers[at]?.signalCode !== "SIGTERM")
      .map((code) => `a worker exited with ${code}`);
  });
  for (const worker of workers) worker.kill("SIGKILL");
  verdicts.judge("senders and workers ride out every fault", [...runProblems, ...operator.problems, ...(await sending)]);

  for (const name of QUEUES) {
    const entries = readEntries().filter(({ queue }) => queue === name);
    const dead = (await Array.fromAsync(clientAt(0).queue<Job>(name).deadLetters())).map((letter) => letter.json());
    const history = { isOrdered: name === "ordered", sent: sent[name] ?? [], entries, dead };
    const startedCount = entries.filter(({ event }) => event === "started").length;
    console.log(`${name}: ${history.sent.length} jobs, ${startedCount} deliveries, ${dead.length} dead letters`);
    verdicts.judge(`${name}: every job is finished or dead, and none returns after its acknowledgement`, findProblems(history));
    const problems = await problemsOf(() => findOutcomeProblems(clientAt(0).queue(name), history.sent));
    verdicts.judge(`${name}: every finished job has succeeded once, and has its result`, problems);
  }
  console.log(
    `${operator.reshapeCount} requests to reshape; faults: ${[...faults.counts].map(([fault, count]) => `${fault}: ${count}`).join(", ")}`,
  );
}

async function sendJobs(queue: PicoQueue<Job>, key: string, sent: SentJob[], stopping: AbortSignal): Promise<void> {
  for (let number = 0; !stopping.aborted; number++) {
    const job = { key, number };
    sent.push({ ...job, ref: await queue.send(job, { key, output: hasOutput(job) }) });
    await Bun.sleep(SEND_PAUSE_MS);
  }
}
