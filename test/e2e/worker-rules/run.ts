/**
 * Runs `scenarios.ts`, `many-queues/` and `batches/` with the worker of each language, against a real node behind a proxy that injects the failures.
 *
 *   bun test/e2e/worker-rules/run.ts [--language typescript|python] [--only PART_OF_A_NAME] [--timeout SECONDS]
 */
import { join } from "node:path";
import { parseArgs } from "node:util";
import { JobError, PicoClient, type PicoJob, type PicoQueue } from "../../../src/client/index.ts";
import { mapConcurrently } from "../../../src/lib/async/map-concurrently.ts";
import { FaultProxy } from "../../client/fault-proxy.ts";
import { ServeProcess } from "../../client/serve-process.ts";
import { CURRENT_PROGRAM } from "../../support/pico-program.ts";
import { SuiteVerdicts } from "../../support/test-report.ts";
import { pythonWithSources } from "../python/environments.ts";
import { BATCH_SCENARIOS } from "./batches/batch-scenarios.ts";
import { runBatchScenario } from "./batches/batch-stage.ts";
import { Injector } from "./injector.ts";
import { CARRIED_RESULT_SCENARIOS } from "./many-queues/carried-result-scenarios.ts";
import { DELETION_SCENARIOS } from "./many-queues/deletion-scenarios.ts";
import { EXTENSION_SCENARIOS } from "./many-queues/extension-scenarios.ts";
import { FALLBACK_SCENARIOS } from "./many-queues/fallback-scenarios.ts";
import { GROUP_SCENARIOS } from "./many-queues/group-scenarios.ts";
import { IDLE_SCENARIOS } from "./many-queues/idle-scenarios.ts";

import { LOST_DELIVERY_SCENARIOS } from "./many-queues/lost-delivery-scenarios.ts";

import { SHARED_RETRY_SCENARIOS } from "./many-queues/shared-retry-scenarios.ts";

import { SHARED_ROUTE_SCENARIOS } from "./many-queues/shared-route-scenarios.ts";
import { runOnStage } from "./many-queues/stage.ts";
import { UNREACHABLE_SCENARIOS } from "./many-queues/unreachable-scenarios.ts";
import type { Ending, Language, Scenario, WorkerReport } from "./scenario.ts";
import { SCENARIOS } from "./scenarios.ts";
import { WorkerProcess } from "./worker-process.ts";

const CONCURRENT_SCENARIOS = 24;
const CONCURRENT_SIGNALS = 8;
/** A worker extends a lease after a quarter of it, and the rest must outlast a stall of the machine. */
const EXTENDED_LEASE_MS = 30_000;
const LEASE_MS = 600_000;
const WAKE_INTERVAL_MS = 250;

const { values: flags } = parseArgs({
  options: { language: { type: "string" }, only: { type: "string", default: "" }, timeout: { type: "string", default: "180" } },
});
const TIMEOUT_MS = 1000 * Number(flags.timeout);

/** Returns the problems. */
async function runScenario(url: string, worker: WorkerProcess, scenario: Scenario): Promise<string[]> {
  const { handler, failure, exception, settings, options = {}, priority = 0, messages = [], signalCount = 0 } = scenario;
  const { expected } = exception?.language === worker.language ? exception : scenario;
  const name = crypto.randomUUID();
  const client = new PicoClient({ url });
  const queue = client.queue(name);
  await queue.create({ leaseMs: failure?.request === "extend" ? EXTENDED_LEASE_MS : LEASE_MS, attemptsMax: 2, backoffMs: 10, ...settings });
  const urgent = options.hasUrgentQueue ? client.queue(`${name}-urgent`) : null;
  await urgent?.create({ leaseMs: LEASE_MS });
  // A job with output stores its start before its handler runs again. On a slow machine, its delivered steps are too old by then.
  const output = expected.hasSavedRead === undefined;
  const job = queue.job(await queue.send(null, { output, ...(!scenario.hasNoKey && { key: "customer" }), priority }));
  for (const text of messages) await queue.send([{ do: "note", text }], { key: "customer" });
  const signalNames = Array.from({ length: signalCount }, (_, index) => `filler ${index}`);
  await mapConcurrently(signalNames, CONCURRENT_SIGNALS, (signalName) => job.signal(signalName));
  const injector = new Injector(failure, expected.worker !== "throws");
  const proxy = await FaultProxy.start(url, (request) => injector.faultFor(request));
  const leaving = new AbortController();
  const caller = output ? awaitResult(job, leaving.signal) : Promise.resolve({ reports: 0, hasResult: false, callerError: "" });
  try {
    const hasTokenFunction = failure?.times === "token";
    const usesProxy = failure !== undefined || expected.hasSavedRead !== undefined;
    const working = worker.work({ url: usesProxy ? proxy.url : url, queue: name, hasTokenFunction, options, handler });
    const deadlineMs = performance.now() + TIMEOUT_MS;
    while (!(await Promise.race([working, Bun.sleep(WAKE_INTERVAL_MS)]))) {
      if (worker.hasExited) return ["the worker's process has exited"];
      if (performance.now() > deadlineMs) return [`the worker has not ended: ${await describeOpenWork(queue)}`];
      // The job may wake and die after the lookup, and a plain retry would then redrive it.
      if (failure === undefined && (await job.describe()).isSnoozed) await job.retryAndDescribe({}, "delayed");
    }
    if (failure !== undefined && injector.injectedCount === 0) return ["the worker has sent no such request"];
    const ending = await readEnding(job, urgent, await working, caller);
    const firstReads = proxy.requests.filter(({ body }) => Buffer.from(body).includes('"from":0}'));
    return compare({ ...ending, hasSavedRead: firstReads.length < ending.deliveries }, expected);
  } finally {
    leaving.abort();
    await proxy.close();
  }
}

/** A worker that still receives while a job is leased has probably lost the response with that job. */
async function describeOpenWork(queue: PicoQueue): Promise<string> {
  const { ready, leased, delayed, dead, lastReceiveAtMs } = await queue.describe();
  return JSON.stringify({ ready, leased, delayed, dead, lastReceiveAtMs, nowMs: Date.now() });
}

type Heard = Pick<Ending, "reports" | "hasResult" | "callerError">;

async function awaitResult(job: PicoJob, signal: AbortSignal): Promise<Heard> {
  const reports: unknown[] = [];
  try {
    const result = await job.result({ signal, onProgress: (value) => reports.push(value) });
    return { reports: reports.length, hasResult: result === "done", callerError: "" };
  } catch (failure) {
    if (!(failure instanceof JobError) && !signal.aborted) throw failure;
    return { reports: reports.length, hasResult: false, callerError: String(failure) };
  }
}

async function readEnding(
  job: PicoJob,
  urgent: PicoQueue | null,
  report: WorkerReport,
  caller: Promise<Heard>,
): Promise<Omit<Ending, "hasSavedRead">> {
  const { state, outcome, error } = await job.describe();
  const heard = outcome === "succeeded" ? await caller : { reports: 0, hasResult: false, callerError: "" };
  const { ready, leased } = (await urgent?.describe()) ?? { ready: 0, leased: 0 };
  return { ...report, ...heard, job: outcome ?? state, error: error ?? "", urgentJobsLeft: ready + leased };
}

function compare(ending: Ending, expected: Partial<Ending>): string[] {
  const matches = (name: keyof Ending): boolean =>
    name === "error" || name === "callerError" || name === "caught"
      ? ending[name].includes(expected[name] ?? "")
      : ending[name] === expected[name];
  return (Object.keys(expected) as (keyof Ending)[])
    .filter((name) => !matches(name))
    .map((name) => `${name}: expected ${JSON.stringify(expected[name])}, got ${JSON.stringify(ending[name])}`);
}

async function runLanguage(url: string, language: Language, verdicts: SuiteVerdicts): Promise<void> {
  const command =
    language === "python"
      ? [...(await pythonWithSources("worker-rules")), join(import.meta.dir, "worker.py")]
      : [process.execPath, join(import.meta.dir, "worker.ts")];
  using worker = new WorkerProcess(language, command);
  // These come first, because one of them waits for a minute.
  const staged = [...FALLBACK_SCENARIOS, ...GROUP_SCENARIOS, ...UNREACHABLE_SCENARIOS, ...SHARED_ROUTE_SCENARIOS, ...EXTENSION_SCENARIOS];
  const all = [
    ...staged,
    ...DELETION_SCENARIOS,
    ...IDLE_SCENARIOS,
    ...LOST_DELIVERY_SCENARIOS,
    ...CARRIED_RESULT_SCENARIOS,
    ...SHARED_RETRY_SCENARIOS,
    ...SCENARIOS,
    ...BATCH_SCENARIOS,
  ];
  const remaining = all.filter(({ name }) => name.includes(flags.only)).values();
  const runRemaining = async (): Promise<void> => {
    for (const scenario of remaining) {
      if ("direct" in scenario) {
        verdicts.judge(`${language}: ${scenario.name}`, await runBatchScenario(url, worker, scenario, TIMEOUT_MS));
        continue;
      }
      const running = "play" in scenario ? runOnStage(url, worker, scenario, TIMEOUT_MS) : runScenario(url, worker, scenario);
      verdicts.judge(`${language}: ${scenario.name}`, await running);
    }
  };
  await Promise.all(Array.from({ length: CONCURRENT_SCENARIOS }, runRemaining));
}

const languages = (["typescript", "python"] as const).filter((language) => language === (flags.language ?? language));
if (languages.length === 0) throw new Error(`unknown language ${flags.language}; pass typescript or python`);
const verdicts = new SuiteVerdicts();
const server = await ServeProcess.start(CURRENT_PROGRAM, ["--no-kafka"]);
try {
  await Promise.all(languages.map((language) => runLanguage(server.picoUrl, language, verdicts)));
} finally {
  await server.remove();
}
process.exit(verdicts.close());
