/**
 * Runs `scenarios.ts` with the worker of each language, against a real node behind a proxy that injects the failures.
 *
 *   bun test/e2e/worker-rules/run.ts [--language typescript|python] [--only PART_OF_A_NAME] [--timeout SECONDS]
 */
import { spawn } from "node:child_process";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { parseArgs } from "node:util";
import { JobError, PicoClient, type PicoJob, type PicoQueue } from "../../../src/client/index.ts";
import { FaultProxy } from "../../client/fault-proxy.ts";
import { ServeProcess } from "../../client/serve-process.ts";
import { CURRENT_PROGRAM } from "../../support/pico-program.ts";
import { SuiteVerdicts } from "../../support/test-report.ts";
import { pythonWithSources } from "../python/environments.ts";
import { Injector } from "./injector.ts";
import type { Assignment, Ending, Language, Scenario, WorkerReport } from "./scenario.ts";
import { SCENARIOS } from "./scenarios.ts";

const CONCURRENT_SCENARIOS = 24;
/** A worker extends a lease after a quarter of it, and the rest must outlast a stall of the machine. */
const EXTENDED_LEASE_MS = 30_000;
const LEASE_MS = 600_000;
const WAKE_INTERVAL_MS = 250;

const { values: flags } = parseArgs({
  options: { language: { type: "string" }, only: { type: "string", default: "" }, timeout: { type: "string", default: "180" } },
});

class WorkerProcess implements Disposable {
  readonly #child;
  readonly #waiting = new Map<string, (report: WorkerReport) => void>();

  constructor(
    readonly language: Language,
    [file = "", ...words]: readonly string[],
  ) {
    this.#child = spawn(file, words, { stdio: ["pipe", "pipe", "inherit"] });
    createInterface(this.#child.stdout).on("line", (line) => {
      const report: WorkerReport = JSON.parse(line);
      this.#waiting.get(report.queue)?.(report);
    });
  }

  get hasExited(): boolean {
    return this.#child.exitCode !== null;
  }

  work(assignment: Assignment): Promise<WorkerReport> {
    if (!this.hasExited) this.#child.stdin.write(`${JSON.stringify(assignment)}\n`);
    return new Promise((resolve) => this.#waiting.set(assignment.queue, resolve));
  }

  [Symbol.dispose](): void {
    this.#child.kill("SIGKILL");
  }
}

/** Returns the problems. */
async function runScenario(url: string, worker: WorkerProcess, scenario: Scenario): Promise<string[]> {
  const { handler, failure, exception, settings, options = {} } = scenario;
  const { expected } = exception?.language === worker.language ? exception : scenario;
  const name = crypto.randomUUID();
  const client = new PicoClient({ url });
  const queue = client.queue(name);
  await queue.create({ leaseMs: failure?.request === "extend" ? EXTENDED_LEASE_MS : LEASE_MS, attemptsMax: 2, backoffMs: 10, ...settings });
  const urgent = options.hasUrgentQueue ? client.queue(`${name}-urgent`) : null;
  await urgent?.create({ leaseMs: LEASE_MS });
  const job = queue.job(await queue.send(null, { output: true, key: "customer" }));
  const injector = new Injector(failure, expected.worker !== "throws");
  const proxy = await FaultProxy.start(url, (request) => injector.faultFor(request));
  const leaving = new AbortController();
  const caller = awaitResult(job, leaving.signal);
  try {
    const hasTokenFunction = failure?.times === "token";
    const usesProxy = failure !== undefined || expected.hasSavedRead !== undefined;
    const working = worker.work({ url: usesProxy ? proxy.url : url, queue: name, hasTokenFunction, options, handler });
    const deadlineMs = performance.now() + 1000 * Number(flags.timeout);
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
  const remaining = SCENARIOS.filter(({ name }) => name.includes(flags.only)).values();
  const runRemaining = async (): Promise<void> => {
    for (const scenario of remaining) verdicts.judge(`${language}: ${scenario.name}`, await runScenario(url, worker, scenario));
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
