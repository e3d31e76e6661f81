/** The systems whose durable steps the benchmark compares, each on a fresh server. Their clients and workers all run in this process. */
import { startPostgres } from "../../scripts/postgres.ts";
import { PicoClient } from "../../src/client/index.ts";
import { LocalCluster } from "../lib/local-cluster.ts";
import { CONCURRENCY, importPeer } from "./systems.ts";

const STEP_COUNT = 5;
const WAIT_MS = 600_000;
/** Enough to keep a queue's worker busy between two of its polls. */
const BACKLOG = 1000;

/** A job either runs its steps, or runs one and then waits for a signal. */
export interface StepJob {
  readonly id: number;
  readonly waits: boolean;
}

export interface Handlers {
  /** Called in each run of a job that is about to wait. */
  onWait(id: number): void;
  onEnd(id: number): void;
}

export interface StepSystem extends AsyncDisposable {
  /** Absent if the server has several processes. */
  readonly serverPid?: number;
  /** The most jobs that the benchmark may have sent and not seen end. */
  readonly unfinishedMax: number;
  /** Resolves with the job's reference once it is durable. */
  send(job: StepJob): Promise<string>;
  signal(ref: string): Promise<unknown>;
}

export interface StepSystemDefinition {
  readonly id: string;
  readonly label: string;
  start(handlers: Handlers, fromSource: boolean): Promise<StepSystem>;
}

export const STEP_SYSTEMS: readonly StepSystemDefinition[] = [
  { id: "pico", label: "PicoMQ", start: (handlers, fromSource) => startPico(handlers, fromSource, false) },
  { id: "pico-postgres", label: "PicoMQ on Postgres", start: (handlers, fromSource) => startPico(handlers, fromSource, true) },
  { id: "dbos", label: "DBOS, with a queue", start: (handlers) => startDbos(handlers, true) },
  { id: "dbos-direct", label: "DBOS, started directly", start: (handlers) => startDbos(handlers, false) },
];

interface Workflow {
  step(name: string, run: () => Promise<unknown>): Promise<unknown>;
  waitForSignal(): Promise<unknown>;
}

async function runJob({ id, waits }: StepJob, workflow: Workflow, handlers: Handlers): Promise<void> {
  for (let step = 0; step < (waits ? 1 : STEP_COUNT); step++) await workflow.step(`step ${step}`, async () => ({ id, step }));
  if (waits) {
    handlers.onWait(id);
    await workflow.waitForSignal();
  }
  handlers.onEnd(id);
}

async function startPico(handlers: Handlers, fromSource: boolean, isOnPostgres: boolean): Promise<StepSystem> {
  await using starting = new AsyncDisposableStack();
  const database = isOnPostgres ? starting.adopt(await startPostgres(), (server) => server.stop()) : null;
  const flags = database === null ? [] : ["--meta-url", database.url(), "--wal", "meta"];
  const cluster = starting.use(await LocalCluster.start({ nodeCount: 1, fromSource, flags }));
  const queue = new PicoClient({ url: cluster.first.pico }).queue<StepJob>("jobs");
  await queue.create();
  const stopping = new AbortController();
  const working = queue.work(
    (message) => {
      const workflow: Workflow = { step: (name, run) => message.step(name, run), waitForSignal: () => message.waitFor("go", WAIT_MS) };
      return runJob(message.json(), workflow, handlers);
    },
    { concurrency: CONCURRENCY, signal: stopping.signal },
  );
  starting.defer(() => {
    stopping.abort();
    return working;
  });
  const started = starting.move();
  return {
    serverPid: cluster.first.server.pid,
    unfinishedMax: BACKLOG,
    send: (job) => queue.send(job),
    signal: (ref) => queue.job(ref).signal("go", true),
    [Symbol.asyncDispose]: () => started.disposeAsync(),
  };
}

type Run = (job: StepJob) => Promise<void>;

interface DbosPackage {
  DBOS: {
    setConfig(config: object): void;
    launch(): Promise<void>;
    shutdown(options: object): Promise<void>;
    registerQueue(name: string, options: object): Promise<unknown>;
    registerWorkflow(run: Run, config: object): Run;
    startWorkflow(run: Run, parameters: object): (job: StepJob) => Promise<{ workflowID: string }>;
    runStep(run: () => Promise<unknown>, config: object): Promise<unknown>;
    recv(topic: string, timeoutSeconds: number): Promise<unknown>;
    send(workflowId: string, message: unknown, topic: string): Promise<void>;
  };
}

/**
 * By default, a queue of DBOS is polled once a second, and here every 20 ms. Without a queue, a workflow runs in the process that starts it,
 * which is DBOS's fastest way. A workflow that waits stays in that process's memory.
 */
async function startDbos(handlers: Handlers, hasQueue: boolean): Promise<StepSystem> {
  const { DBOS } = await importPeer<DbosPackage>("@dbos-inc/dbos-sdk");
  const database = await startPostgres();
  const workflow: Workflow = { step: (name, run) => DBOS.runStep(run, { name }), waitForSignal: () => DBOS.recv("go", WAIT_MS / 1000) };
  const run = DBOS.registerWorkflow((job) => runJob(job, workflow, handlers), { name: "job" });
  DBOS.setConfig({ name: "bench", systemDatabaseUrl: database.url(), logLevel: "error", enableOTLP: false, runAdminServer: false });
  await DBOS.launch();
  if (hasQueue) await DBOS.registerQueue("jobs", { workerConcurrency: CONCURRENCY, minPollingIntervalMs: 20 });
  return {
    unfinishedMax: hasQueue ? BACKLOG : CONCURRENCY,
    send: async (job) => (await DBOS.startWorkflow(run, hasQueue ? { queueName: "jobs" } : {})(job)).workflowID,
    signal: (ref) => DBOS.send(ref, true, "go"),
    async [Symbol.asyncDispose]() {
      await DBOS.shutdown({ deregister: true });
      await database.stop();
    },
  };
}
