/** Counts the jobs of a flood that start before a job which is sent behind it. */
import { PicoClient, type PicoQueue, type QueueMessage } from "../../../src/client/index.ts";
import { eventually } from "../../../test/support/eventually.ts";
import { LocalCluster } from "../../lib/local-cluster.ts";
import { type Job, jobOf } from "../systems.ts";
import { cellOf, type Settings, sendBacklog } from "./part.ts";

const FLOOD_KEY = "flood";
const LATE_JOB_ID = -1;
const WAIT_MS_MAX = 300_000;
const POLL_MS = 20;

interface LateJob {
  readonly label: string;
  readonly options: { readonly key: string; readonly priority?: number };
}

const QUIET_TENANT: LateJob = { label: "a quiet tenant's", options: { key: "quiet" } };
const URGENT: LateJob = { label: "an urgent one of the same tenant", options: { key: FLOOD_KEY, priority: 1 } };

interface Trial {
  readonly earlierCount: number;
  readonly waitMs: number;
}

export async function measureFlood({ floodCount, roundCount, fromSource }: Settings): Promise<string[][]> {
  await using cluster = await LocalCluster.start({ nodeCount: 1, fromSource });
  const client = new PicoClient({ url: cluster.first.pico });
  const rows = [["queue", "late job", "slots", "most jobs that start before it", "ms from a free slot to its start"]];
  const addRow = async (queue: PicoQueue<Job>, late: LateJob, slots: number, trialCount: number): Promise<void> => {
    const trials: Trial[] = [];
    while (trials.length < trialCount) {
      await topUp(queue, floodCount + slots);
      trials.push(await runTrial(queue, late, slots));
      console.error(`round ${trials.length}, ${queue.name}, ${late.label}, ${slots} slots: ${JSON.stringify(trials.at(-1))}`);
    }
    const earlierMax = Math.max(...trials.map(({ earlierCount }) => earlierCount));
    const waitsMs = trials.map(({ waitMs }) => waitMs);
    rows.push([queue.name, late.label, String(slots), String(earlierMax), cellOf(waitsMs, 1)]);
  };

  const fair = client.queue<Job>("fair");
  await fair.create({ fair: true });
  for (const slots of [1, 100]) for (const late of [QUIET_TENANT, URGENT]) await addRow(fair, late, slots, roundCount);
  const plain = client.queue<Job>("plain");
  await plain.create();
  await addRow(plain, QUIET_TENANT, 100, 1);
  return rows;
}

/** Replaces the jobs that the last trial has run, and waits until a fair queue has read them. */
async function topUp(queue: PicoQueue<Job>, jobCount: number): Promise<void> {
  await sendBacklog(queue, jobCount - (await queue.describe()).ready, FLOOD_KEY);
  await eventually("the queue has read the flood", async () => ((await queue.describe()).outOfView ?? 0) === 0, WAIT_MS_MAX, POLL_MS);
}

/** Jobs of the flood hold all slots while the late job is sent, and then end. */
async function runTrial(queue: PicoQueue<Job>, late: LateJob, slots: number): Promise<Trial> {
  const stopping = new AbortController();
  const release = Promise.withResolvers<void>();
  let startedCount = 0;
  let lateAtMs = 0;
  const handle = (job: QueueMessage<Job>): Promise<void> => {
    if (job.json().id === LATE_JOB_ID) {
      lateAtMs = performance.now();
      stopping.abort();
    } else if (!stopping.signal.aborted) startedCount += 1;
    return release.promise;
  };
  const stopped = queue.work(handle, { concurrency: slots, signal: stopping.signal });
  await eventually("all slots are busy", () => startedCount === slots, WAIT_MS_MAX, POLL_MS);
  await queue.send(jobOf(LATE_JOB_ID), late.options);
  const freedAtMs = performance.now();
  release.resolve();
  await stopped;
  return { earlierCount: startedCount - slots, waitMs: lateAtMs - freedAtMs };
}
