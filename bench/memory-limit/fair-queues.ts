/**
 * The load of 20 flooded fair queues. The first is flooded alone, so that it takes the node's whole budget before the others read their
 * minimum. The node is then killed, and after its restart workers run jobs of all the queues.
 */
import { JOB_HEADERS } from "../../src/wire/jobs.ts";
import { QUEUE_LOOKAHEAD } from "../../src/wire/queue-settings.ts";
import { call } from "./clients.ts";
import type { Site, SiteNode } from "./site.ts";

const QUEUE_COUNT = 20;
const FIRST_FLOOD_JOBS = 300_000;
const FLOOD_JOBS = 50_000;
/** Enough that each queue has to read on. */
const RUN_JOBS = QUEUE_COUNT * QUEUE_LOOKAHEAD;
const JOBS_PER_REQUEST = 1000;
const WORKER_COUNT = 20;
const BODY = "x".repeat(100);

interface Flood {
  readonly queue: string;
  readonly jobCount: number;
  /** Each job has a key of its own. Otherwise the jobs have ten priorities. */
  readonly hasDistinctKeys: boolean;
}

const FLOODS: readonly Flood[] = Array.from({ length: QUEUE_COUNT }, (_, at) => ({
  queue: `flood-${at}`,
  jobCount: at === 0 ? FIRST_FLOOD_JOBS : FLOOD_JOBS,
  hasDistinctKeys: at % 2 === 1,
}));

export async function fairQueues(site: Site): Promise<void> {
  const node = await site.startNode("limited");
  for (const flood of FLOODS) await sendFlood(node, flood);
  await checkCounts(node);
  await node.crash();

  const restarted = await site.startNode("limited");
  await checkCounts(restarted);
  await runJobs(restarted);
  await checkCounts(restarted);
}

async function sendFlood({ url }: SiteNode, { queue, jobCount, hasDistinctKeys }: Flood): Promise<void> {
  const toRecord = (index: number) =>
    hasDistinctKeys
      ? { body: BODY, key: `tenant-${index}` }
      : { body: BODY, headers: [{ name: JOB_HEADERS.priority, value: String(index % 10) }] };
  await call(`${url}/_sys/queues/${queue}`, "PUT", { fair: true });
  for (let first = 0; first < jobCount; first += JOBS_PER_REQUEST) {
    const records = Array.from({ length: JOBS_PER_REQUEST }, (_, at) => toRecord(first + at));
    await call(`${url}/${queue}`, "POST", { records }, "application/vnd.picomq.batch+json");
  }
}

/** Describes all queues together, which also makes each read as far as it may. Throws if one has lost a job. */
async function checkCounts({ url }: SiteNode): Promise<void> {
  const check = async ({ queue, jobCount }: Flood): Promise<void> => {
    const { ready, leased, succeeded } = await call<Record<"ready" | "leased" | "succeeded", number>>(`${url}/_sys/queues/${queue}`, "GET");
    if (ready + leased + succeeded === jobCount) return;
    throw new Error(`${queue} got ${jobCount} jobs, but ${ready} are ready, ${leased} are leased and ${succeeded} have succeeded`);
  };
  await Promise.all(FLOODS.map(check));
}

/** Each worker is fair, and takes a thousand jobs at a time from all the queues. */
async function runJobs({ url }: SiteNode): Promise<void> {
  const queues = FLOODS.map(({ queue }) => queue);
  const receive = { queues, running: queues.map(() => 0), max: JOBS_PER_REQUEST, waitMs: 1000, leaseMs: 600_000 };
  let leftCount = RUN_JOBS;
  const work = async (): Promise<void> => {
    while (leftCount > 0) {
      const { messages } = await call<{ messages: { receipt: string }[] }>(`${url}/_sys/receive`, "POST", receive);
      leftCount -= messages.length;
      for (let ack = messages.map(({ receipt }) => receipt); ack.length > 0; ) {
        ack = (await call<{ failed: string[] }>(`${url}/_sys/receive`, "POST", { queues, max: 0, ack })).failed;
      }
    }
  };
  await Promise.all(Array.from({ length: WORKER_COUNT }, work));
}
