/** The rows of queues. */
import { randomBytes } from "node:crypto";
import type { PicoQueue } from "../../../src/client/index.ts";
import { UPKEEP_MS } from "../../../src/services/queues/coordinator/upkeep.ts";
import type { Row } from "../row.ts";
import type { Trial } from "../trial.ts";
import { awaitQuietBucket, Deliveries, inBatches, inParallel, inTurn, keyedRecord, range, scatter, TOPIC } from "../work.ts";
import { BACKLOG_RECORDS, createColdBacklog } from "./topics.ts";

const DAY_MS = 86_400_000;
/** No lease expires, however slow the machine is. */
const LEASE_MS = 3_600_000;
const ORDERED_JOBS = 10_000;
const DUE_JOBS = 300;

export const QUEUE_ROWS: readonly Row[] = [
  {
    name: "partitions: cold queue",
    unit: "job of 1,000 B",
    size: 10,
    async run(trial, partitions) {
      await createColdBacklog(trial, partitions, BACKLOG_RECORDS);
      const queue = trial.client.queue("jobs");
      await trial.measure(async () => {
        await queue.create({ source: TOPIC, leaseMs: LEASE_MS });
        return finishJobs(queue, BACKLOG_RECORDS);
      });
    },
    // On a slow machine, the upkeep drops the records that the queue has cached, and some are fetched again.
    check: { size: 300, limits: { fetchedBytes: 2500, gets: 0.1 } },
  },
  {
    name: "queues for each worker",
    unit: "job",
    size: 2,
    measuresIdle: true,
    run: (trial, queues) => measureWorkers(trial, [queueNames(queues)]),
    check: { size: 50, limits: { requests: 4 } },
  },
  {
    name: "queues with a worker each",
    unit: "job",
    size: 20,
    measuresIdle: true,
    async run(trial, queues) {
      const queuesByWorker = queueNames(queues).map((name) => [name]);
      await measureWorkers(trial, queuesByWorker);
    },
  },
  {
    name: "schedules",
    unit: "schedule set and job run",
    size: 50,
    measuresIdle: true,
    async run(trial, schedules) {
      const queue = await createQueue(trial);
      // A tick during the run would add jobs, so the schedules are for a month that is half a year away.
      const month = ((new Date().getMonth() + 6) % 12) + 1;
      const schedule = (user: number, hour: number) =>
        queue.schedule(`digest-${user}`, { user }, { cron: `${user % 60} ${hour} 1 ${month} *`, timeZone: "Europe/Berlin" });
      await inParallel(schedules, (user) => schedule(user, 9));
      await trial.node.restart();
      await queue.describe();
      await trial.measure(() => inTurn(50, (user) => schedule(user, 10).then(() => runJob(queue, user))));
    },
    check: { size: 200, limits: { requests: 5, walBytes: 2500, streams: 0 }, limitsAboveIdle: { commands: 1 } },
  },
  {
    name: "keys: ordered queue",
    unit: "job",
    size: 100,
    async run(trial, keys) {
      const queue = await createQueue(trial, { ordered: true });
      // Each key's jobs are adjacent, as when a customer submits many at once.
      const jobOf = (index: number) => keyedRecord(Math.floor((index * keys) / ORDERED_JOBS));
      await inBatches(ORDERED_JOBS, (indexes) => trial.client.stream("/jobs").append(indexes.map(jobOf)));
      await trial.node.restart();
      await trial.measure(() => finishJobs(queue, ORDERED_JOBS));
    },
    // A slow run would trim the finished jobs several times, and fetch the others each time to rewrite their object.
    check: {
      size: 1000,
      flags: ["--pause-retention"],
      limits: { requests: 0.1, walBytes: 400, streams: 0 },
      limitsAboveIdle: { fetchedBytes: 400, walBytes: 200 },
    },
  },
  {
    name: "jobs of a busy key",
    unit: "job of another key",
    size: 1000,
    async run(trial, jobs) {
      const queue = await createQueue(trial, { ordered: true });
      await inBatches(jobs, (indexes) => trial.client.stream("/jobs").append(indexes.map(() => ({ key: "busy", body: "job" }))));
      await queue.receive({ waitMs: 30_000 });
      await trial.node.restart();
      await trial.measure(() => inTurn(50, (index) => runJob(queue, index)));
    },
  },
  {
    name: "delayed jobs",
    unit: "due job of 1,000 B",
    size: DUE_JOBS,
    async run(trial, jobs) {
      const queue = await createQueue(trial);
      const send = (index: number) => queue.send(randomBytes(1000), { delayMs: scatter(index, jobs) < DUE_JOBS ? 3000 : DAY_MS });
      await inBatches(jobs, (indexes) => Promise.all(indexes.map(send)));
      await trial.until("the queue has seen the delays", async () => (await queue.describe()).delayed >= jobs - DUE_JOBS);
      await trial.node.restart();
      await trial.measure(async () => {
        await finishJobs(queue, DUE_JOBS);
        // The next upkeep decides whether to thin the source.
        await Bun.sleep(UPKEEP_MS);
        await awaitQuietBucket(trial);
        return DUE_JOBS;
      });
    },
    check: { size: 6000, limits: { fetchedBytes: 30_000, writtenBytes: 1000, streams: 0 } },
  },
  {
    name: "finished jobs behind a delayed one",
    unit: "description of the queue",
    size: 300,
    async run(trial, jobs) {
      const queue = await createQueue(trial);
      await queue.send("reminder", { delayMs: DAY_MS });
      await inBatches(jobs, (keys) => trial.client.stream("/jobs").append(keys.map((key) => keyedRecord(key, 1000))));
      await finishJobs(queue, jobs);
      await trial.node.restart();
      await trial.measure(() => inTurn(20, () => queue.describe()));
    },
  },
  {
    name: "results kept",
    unit: "job with a result",
    size: 100,
    measuresIdle: true,
    async run(trial, results) {
      const queue = await createQueue(trial);
      const send = (index: number) => queue.send(index, { output: true });
      await inBatches(results, (indexes) => Promise.all(indexes.map(send)));
      await queue.work(() => "done", { concurrency: 100, untilEmpty: true });
      await trial.node.restart();
      trial.inBackground((signal) => queue.work(() => "done", { signal }));
      await trial.measure(() => inTurn(50, async (index) => queue.job(await send(index)).result()));
    },
    check: { size: 200, limits: { commands: 0.5, streams: 0.1 } },
  },
];

async function createQueue({ client }: Trial, { ordered = false } = {}): Promise<PicoQueue> {
  const queue = client.queue("jobs");
  await queue.create({ ordered, leaseMs: LEASE_MS });
  return queue;
}

async function finishJobs(queue: PicoQueue, count: number): Promise<number> {
  for (let finished = 0; finished < count; ) {
    const messages = await queue.receive({ max: 100, waitMs: 30_000 });
    if (messages.length === 0) throw new Error(`only ${finished} of ${count} jobs came: ${JSON.stringify(await queue.describe())}`);
    await queue.settle({ ack: messages.map(({ receipt }) => receipt) });
    finished += messages.length;
  }
  return count;
}

async function runJob(queue: PicoQueue, key: number): Promise<void> {
  await queue.send("job", { key: `key-${key}` });
  await finishJobs(queue, 1);
}

function queueNames(count: number): readonly string[] {
  return range(count).map((index) => `tenant-${index}`);
}

/** The workers wait, and single jobs arrive in scattered queues. */
async function measureWorkers(trial: Trial, queuesByWorker: readonly (readonly string[])[]): Promise<void> {
  const { client } = trial;
  const queues = queuesByWorker.flat().length;
  const queue = (index: number): PicoQueue => client.queue(`tenant-${scatter(index, queues)}`);
  const send = (index: number): Promise<unknown> => client.stream(queue(index).name).append("job");
  const deliveries = new Deliveries(trial);
  await inParallel(queues, (index) => queue(index).create({ leaseMs: LEASE_MS }));
  await trial.node.restart();
  for (const names of queuesByWorker)
    trial.inBackground((signal) => client.work(names, () => deliveries.add(), { signal, concurrency: 10 }));
  await trial.until("the queues are loaded", async () => (await trial.node.metrics()).value("pico_open_streams") >= queues);
  await trial.measure(() => deliveries.inRounds(50, 1, send));
}
