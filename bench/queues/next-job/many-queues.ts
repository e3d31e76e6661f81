/** A worker drains a backlog in the last of many queues, and another drains one in the same queue without listing the others. */
import { PicoClient } from "../../../src/client/index.ts";
import { BALANCED_NODE_FLAGS, startHaproxy } from "../../../test/e2e/cluster/load-balancer/load-balancer.ts";
import { LocalCluster } from "../../lib/local-cluster.ts";
import { median } from "../../lib/statistics.ts";
import type { Job } from "../systems.ts";
import { cellOf, countRequests, createQueues, ratioCellOf, type Settings, sendBacklog } from "./part.ts";
import { LANGUAGES, WorkerProcess } from "./workers.ts";

const SLOT_COUNTS = [1, 100];
/** The backlog of a warm-up, for each second of a run. */
const WARM_UP_JOBS = 100;
const WARM_UP_JOBS_PER_SLOT = 50;
/** A shorter backlog would leave too few requests to time. */
const JOBS_PER_SLOT_MIN = 20;

type Setup = "one node" | "three nodes behind HAProxy";

interface Server extends AsyncDisposable {
  readonly url: string;
  /** Returns the number of requests from clients so far. */
  countRequests(): Promise<number>;
}

interface Run {
  readonly jobsPerSecond: number;
  readonly requestsPerJob: number;
}

export async function compareQueueCounts(settings: Settings, setup: Setup): Promise<string[][]> {
  const { queueCount, roundCount, durationMs, fromSource } = settings;
  await using server = await (setup === "one node" ? startNode(fromSource) : startBalanced(fromSource));
  const client = new PicoClient({ url: server.url });
  const all = await createQueues(client, "jobs", queueCount);
  const last = client.queue<Job>(all.at(-1) ?? "");
  const rows = [["worker", "slots", "jobs/s, 1 queue", `${queueCount} queues`, "ratio", "requests/job, 1 queue", `${queueCount} queues`]];

  for (const language of LANGUAGES) {
    await using worker = new WorkerProcess(language, server.url);
    for (const slots of SLOT_COUNTS) {
      const run = async (queues: readonly string[], wantedCount: number): Promise<Run> => {
        const jobCount = Math.max(Math.round(wantedCount), JOBS_PER_SLOT_MIN * slots);
        await sendBacklog(last, jobCount);
        const requestsBefore = await server.countRequests();
        const jobsPerSecond = await worker.drain(queues, slots, jobCount);
        return { jobsPerSecond, requestsPerJob: ((await server.countRequests()) - requestsBefore) / jobCount };
      };
      const warmUpCount = ((WARM_UP_JOBS + WARM_UP_JOBS_PER_SLOT * slots) * durationMs) / 1000;
      await run(all, warmUpCount);
      const jobCount = ((await run([last.name], warmUpCount)).jobsPerSecond * durationMs) / 1000;

      const alone = { queues: [last.name], runs: [] as Run[] };
      const many = { queues: all, runs: [] as Run[] };
      for (let round = 1; round <= roundCount; round++) {
        // The order alternates, because the processes still get faster.
        for (const { queues, runs } of round % 2 === 0 ? [alone, many] : [many, alone]) runs.push(await run(queues, jobCount));
        const figures = JSON.stringify({ alone: alone.runs.at(-1), many: many.runs.at(-1) });
        console.error(`round ${round}, ${setup}, ${language}, ${slots} slots: ${figures}`);
      }
      rows.push([language, String(slots), ...cellsOf(alone.runs, many.runs)]);
    }
  }
  return rows;
}

function cellsOf(alone: readonly Run[], many: readonly Run[]): string[] {
  const ratesOf = (runs: readonly Run[]): number[] => runs.map(({ jobsPerSecond }) => jobsPerSecond);
  const requestsOf = (runs: readonly Run[]): string => median(runs.map(({ requestsPerJob }) => requestsPerJob)).toPrecision(3);
  const ratio = ratioCellOf(ratesOf(many), ratesOf(alone));
  return [cellOf(ratesOf(alone), 0), cellOf(ratesOf(many), 0), ratio, requestsOf(alone), requestsOf(many)];
}

async function startNode(fromSource: boolean): Promise<Server> {
  const cluster = await LocalCluster.start({ nodeCount: 1, fromSource });
  return {
    url: cluster.first.pico,
    countRequests: () => countRequests(cluster.first),
    [Symbol.asyncDispose]: () => cluster[Symbol.asyncDispose](),
  };
}

/** HAProxy counts the requests, because the nodes' metrics include their calls to each other. */
async function startBalanced(fromSource: boolean): Promise<Server> {
  await using starting = new AsyncDisposableStack();
  const { nodes } = starting.use(await LocalCluster.start({ nodeCount: 3, fromSource, flags: BALANCED_NODE_FLAGS }));
  const portOf = (url: string): number => Number(new URL(url).port);
  const ports = nodes.map((node) => ({ pico: portOf(node.pico), durableStreams: portOf(node.durableStreams), admin: portOf(node.admin) }));
  const balancer = starting.use(await startHaproxy(ports));
  for (let nodeId = 1; nodeId <= nodes.length; nodeId++) await balancer.untilNodeIs(nodeId, "UP");
  const started = starting.move();
  return { url: balancer.url, countRequests: balancer.countRequests, [Symbol.asyncDispose]: () => started.disposeAsync() };
}
