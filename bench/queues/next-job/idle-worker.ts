/** Counts the connections and the requests of a worker whose queues are all empty. */
import { PicoClient } from "../../../src/client/index.ts";
import { eventually } from "../../../test/support/eventually.ts";
import { countConnections } from "../../../test/support/process-connections.ts";
import { LocalCluster } from "../../lib/local-cluster.ts";
import type { Job } from "../systems.ts";
import { countRequests, createQueues, type Settings, sendBacklog } from "./part.ts";
import { LANGUAGES, type Language, WorkerProcess } from "./workers.ts";

const SLOTS = 100;
const START_MS_MAX = 60_000;
/** The worker's first requests are over by then. */
const SETTLE_MS = 2000;
const SAMPLE_MS = 250;

/** The workers have a node each, and run at the same time, since nothing is timed. */
export async function measureIdle(settings: Settings): Promise<string[][]> {
  const rows = LANGUAGES.flatMap((language) => [1, settings.queueCount].map((queueCount) => measureOne(settings, language, queueCount)));
  return [["worker", "queues", "most connections", `requests in ${settings.idleMs / 1000} s`], ...(await Promise.all(rows))];
}

async function measureOne({ idleMs, fromSource }: Settings, language: Language, queueCount: number): Promise<string[]> {
  await using cluster = await LocalCluster.start({ nodeCount: 1, fromSource });
  const node = cluster.first;
  const client = new PicoClient({ url: node.pico });
  const queues = await createQueues(client, "jobs", queueCount);
  await using worker = new WorkerProcess(language, node.pico);
  const drained = worker.drain(queues, SLOTS, 1);
  await Promise.race([drained, eventually("the worker has connected", () => countConnections(worker.pid) > 0, START_MS_MAX, SAMPLE_MS)]);
  await Bun.sleep(SETTLE_MS);

  const requestsBefore = await countRequests(node);
  let connectionsMax = 0;
  for (const untilMs = performance.now() + idleMs; performance.now() < untilMs; await Bun.sleep(SAMPLE_MS)) {
    connectionsMax = Math.max(connectionsMax, countConnections(worker.pid));
  }
  const requestCount = (await countRequests(node)) - requestsBefore;
  // This shows that the worker was still listening.
  await sendBacklog(client.queue<Job>(queues.at(-1) ?? ""), 1);
  await drained;
  return [language, String(queueCount), String(connectionsMax), String(requestCount)];
}
