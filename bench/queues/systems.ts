/** The job queues that the benchmark compares, each on a fresh server, behind one interface. Their clients all run in this process. */
import { existsSync, mkdirSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join, resolve } from "node:path";
import { startPostgres } from "../../scripts/postgres.ts";
import type { PicoQueue } from "../../src/client/index.ts";
import { type BenchNode, LocalCluster } from "../lib/local-cluster.ts";
import { startRedis } from "../lib/redis.ts";
import { PEERS_DIRECTORY } from "../lib/subjects.ts";

export const CONCURRENCY = 100;
export const THIS_CHECKOUT = join(import.meta.dir, "../..");
export const DURABLE_REDIS_FLAGS: readonly string[] = ["--appendonly", "yes", "--appendfsync", "always"];
const PACKAGES = ["@dbos-inc/dbos-sdk@5.3.0", "bullmq@6.9.0", "ioredis@6.2.0", "pg@8.23.1", "pg-boss@12.40.0", "resumable-stream@2.2.13"];
const PACKAGES_DIRECTORY = join(PEERS_DIRECTORY, "queues");

export interface Job {
  readonly id: number;
  readonly to: string;
  readonly subject: string;
}

export interface JobSystem extends AsyncDisposable {
  /** Absent if the server has several processes. */
  readonly serverPid?: number;
  /** Only PicoMQ has one. */
  readonly node?: BenchNode;
  /** Resolves once the server has accepted the job. */
  readonly send: (job: Job) => Promise<unknown>;
  /** Resolves with what the handler returns. Absent if the system cannot wait for that. */
  readonly sendForResult?: (job: Job) => Promise<unknown>;
  sendMany(jobs: readonly Job[]): Promise<unknown>;
  /** Starts a worker. The function that it returns stops the worker, and resolves once its jobs are acknowledged. */
  work(handle: (job: Job) => unknown): Promise<() => Promise<unknown>>;
}

export interface SystemDefinition {
  readonly id: string;
  readonly label: string;
  /** Whether an accepted job survives a power failure. */
  readonly isDurable: boolean;
  start(fromSource: boolean): Promise<JobSystem>;
}

export const SYSTEMS: readonly SystemDefinition[] = [
  { id: "pico", label: "PicoMQ", isDurable: true, start: startPico },
  { id: "pico-postgres", label: "PicoMQ, WAL in Postgres", isDurable: true, start: (fromSource) => startPico(fromSource, true) },
  {
    id: "bullmq",
    label: "BullMQ, appendfsync always",
    isDurable: true,
    start: () => startBullMq(DURABLE_REDIS_FLAGS),
  },
  { id: "bullmq-default", label: "BullMQ, Redis's defaults", isDurable: false, start: () => startBullMq([]) },
  { id: "pg-boss", label: "pg-boss", isDurable: true, start: startPgBoss },
];

/** The server and the client of another checkout. */
export function baselineSystem(checkout: string): SystemDefinition {
  return { id: "baseline", label: "PicoMQ, baseline", isDurable: true, start: (fromSource) => startPico(fromSource, false, checkout) };
}

export function jobOf(id: number): Job {
  return { id, to: `user-${id}@example.com`, subject: "Your order has shipped and should arrive on Thursday" };
}

export async function startPico(fromSource: boolean, isWalInPostgres = false, checkout = THIS_CHECKOUT): Promise<JobSystem> {
  const { PicoClient }: typeof import("../../src/client/index.ts") = await import(resolve(checkout, "src/client/index.ts"));
  await using starting = new AsyncDisposableStack();
  const database = isWalInPostgres ? starting.adopt(await startPostgres(), (server) => server.stop()) : null;
  const flags = database === null ? [] : ["--meta-url", database.url(), "--wal", "meta"];
  const cluster = starting.use(await LocalCluster.start({ nodeCount: 1, fromSource, flags, checkout }));
  const queue = new PicoClient({ url: cluster.first.pico }).queue<Job>("jobs");
  await queue.create();
  const started = starting.move();
  return {
    serverPid: cluster.first.server.pid,
    node: cluster.first,
    send: (job) => queue.send(job),
    sendForResult: async (job) => queue.job(await queue.send(job, { output: true })).result(),
    sendMany: (jobs) => Promise.all(jobs.map((job) => queue.send(job))),
    work: workOn(queue),
    [Symbol.asyncDispose]: () => started.disposeAsync(),
  };
}

export function workOn(queue: PicoQueue<Job>): JobSystem["work"] {
  return async (handle) => {
    const stopping = new AbortController();
    const stopped = queue.work((message) => handle(message.json()), { concurrency: CONCURRENCY, signal: stopping.signal });
    return () => {
      stopping.abort();
      return stopped;
    };
  };
}

interface BullMq {
  Queue: new (
    name: string,
    options: object,
  ) => {
    add(name: string, job: Job, options?: object): Promise<{ waitUntilFinished(events: object): Promise<unknown> }>;
    setMaxListeners(count: number): void;
    addBulk(jobs: object[]): Promise<unknown>;
    close(): Promise<void>;
  };
  QueueEvents: new (name: string, options: object) => { waitUntilReady(): Promise<unknown>; close(): Promise<void> };
  Worker: new (
    name: string,
    handle: (job: { data: Job }) => Promise<unknown>,
    options: object,
  ) => { waitUntilReady(): Promise<unknown>; close(): Promise<void> };
}

/** Finished jobs are removed, as PicoMQ trims them. */
export async function startBullMq(flags: readonly string[], priorityOf?: (job: Job) => number): Promise<JobSystem> {
  const { Queue, QueueEvents, Worker } = await importPeer<BullMq>("bullmq");
  const redis = await startRedis(flags);
  const connection = { host: "127.0.0.1", port: redis.port };
  const queue = new Queue("jobs", { connection, defaultJobOptions: { removeOnComplete: true } });
  // Each wait for a result adds a listener.
  queue.setMaxListeners(0);
  // A reader of events costs Redis something for every job, so there is none until a result is wanted.
  let events: InstanceType<typeof QueueEvents> | undefined;
  const optionsOf = (job: Job): object | undefined => priorityOf && { priority: priorityOf(job) };
  return {
    serverPid: redis.pid,
    send: (job) => queue.add("job", job, optionsOf(job)),
    async sendForResult(job) {
      events ??= new QueueEvents("jobs", { connection });
      await events.waitUntilReady();
      // A result stays for a day, as it does in PicoMQ.
      return (await queue.add("job", job, { removeOnComplete: { age: 86_400 } })).waitUntilFinished(events);
    },
    sendMany: (jobs) => queue.addBulk(jobs.map((data) => ({ name: "job", data, opts: optionsOf(data) }))),
    async work(handle) {
      const worker = new Worker("jobs", async ({ data }) => handle(data), { connection, concurrency: CONCURRENCY });
      await worker.waitUntilReady();
      return () => worker.close();
    },
    async [Symbol.asyncDispose]() {
      await events?.close();
      await queue.close();
      await redis[Symbol.asyncDispose]();
    },
  };
}

export interface PgBossPackage {
  PgBoss: new (
    options: object,
  ) => {
    start(): Promise<unknown>;
    createQueue(name: string, options: object): Promise<unknown>;
    send(name: string, job: Job, options?: object): Promise<unknown>;
    insert(name: string, jobs: object[], options?: object): Promise<unknown>;
    work(name: string, options: object, handle: (jobs: { data: Job }[]) => Promise<void>): Promise<unknown>;
    offWork(name: string, options: object): Promise<unknown>;
    stop(options: object): Promise<unknown>;
  };
}

/** By default pg-boss polls every two seconds. Here it is notified, and fetches a batch for all slots without a pause. */
async function startPgBoss(): Promise<JobSystem> {
  const { PgBoss } = await importPeer<PgBossPackage>("pg-boss");
  const database = await startPostgres();
  const boss = new PgBoss({ connectionString: database.url(), useListenNotify: true });
  await boss.start();
  await boss.createQueue("jobs", { notify: true });
  return {
    send: (job) => boss.send("jobs", job),
    sendMany: (jobs) =>
      boss.insert(
        "jobs",
        jobs.map((data) => ({ data })),
      ),
    async work(handle) {
      const options = { batchSize: CONCURRENCY, burstWhenBatchFull: true, pollingIntervalSeconds: 0.5, notifyPollingIntervalSeconds: 0.5 };
      await boss.work("jobs", options, async (jobs) => {
        for (const { data } of jobs) handle(data);
      });
      return () => boss.offWork("jobs", { wait: true });
    },
    async [Symbol.asyncDispose]() {
      await boss.stop({ graceful: false });
      await database.stop();
    },
  };
}

/** Installs the peers' clients on first use. */
export async function importPeer<Package>(name: string, subpath = ""): Promise<Package> {
  const manifest = join(PACKAGES_DIRECTORY, "package.json");
  if (!existsSync(join(PACKAGES_DIRECTORY, "node_modules", name))) {
    mkdirSync(PACKAGES_DIRECTORY, { recursive: true });
    // Keeps npm from using a package.json in a parent directory.
    writeFileSync(manifest, '{"private":true}\n');
    await Bun.$`npm install --prefix ${PACKAGES_DIRECTORY} --no-audit --no-fund ${PACKAGES}`;
  }
  return import(createRequire(manifest).resolve(name + subpath));
}
