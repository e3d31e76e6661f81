/**
 * Lets a scenario direct a worker of many queues. The worker's requests pass through a proxy, and each of its handlers runs until the
 * scenario finishes that job. A scenario knows its queues by short labels.
 */
import assert from "node:assert/strict";
import { PicoClient, type PicoJob, type PicoQueue, type SendOptions } from "../../../../src/client/index.ts";
import { mapConcurrently } from "../../../../src/lib/async/map-concurrently.ts";
import { type Fault, PASS, type ProxiedRequest } from "../../../client/case-stage.ts";
import { FaultProxy } from "../../../client/fault-proxy.ts";
import type { Action, Scenario, WorkerOptions, WorkerReport } from "../scenario.ts";
import type { WorkerProcess } from "../worker-process.ts";

const SHARED_PATH = "/_sys/receive";
const LEASE_MS = 600_000;
const CONCURRENT_CREATES_MAX = 64;
const CHECK_INTERVAL_MS = 20;
/** How long a scenario waits for something that must not happen. A slow machine can only hide a fault. */
const QUIET_MS = 300;

export const MAY_REPORT_OUTAGES = /^(outage(, )?)*$/;

export interface StagedScenario {
  readonly name: string;
  /** Throws if the worker breaks a rule. */
  readonly play: (stage: Stage) => Promise<void>;
}

/** The members of a receive or a settle that the scenarios read. */
interface RequestBody {
  readonly queues?: readonly string[];
  readonly missing?: readonly string[];
  readonly max?: number;
  readonly waitMs?: number;
  readonly waitOnly?: boolean;
  readonly receiverId?: string;
  readonly interrupt?: string;
  readonly requestId?: string;
  readonly lostRequests?: readonly string[];
  readonly results?: readonly { readonly receipt: string; readonly ref: string; readonly json: string }[];
  readonly check?: readonly string[];
  readonly ack?: readonly string[];
  readonly release?: readonly string[];
  readonly extend?: readonly { readonly receipt: string }[];
}

export interface WorkerRequest {
  /** `shared`, or the label of the queue to whose own route the request goes. */
  readonly to: string;
  /** The job that the route names, if any. */
  readonly ref: string | undefined;
  /** Its path and query. */
  readonly target: string;
  readonly body: RequestBody;
  readonly atMs: number;
}

export interface StartedJob {
  /** The label of its queue. */
  readonly queue: string;
  readonly handle: PicoJob;
  /** Lets its handler return. */
  finish(): void;
}

export const isShared = ({ to }: WorkerRequest): boolean => to === "shared";
export const isSeparate = ({ to }: WorkerRequest): boolean => to !== "shared";
export const isWait = ({ body }: WorkerRequest): boolean => (body.waitMs ?? 0) > 0;
export const queuesOf = (jobs: readonly StartedJob[]): string => jobs.map(({ queue }) => queue).join(" ");

export class Stage {
  /** The worker's requests, in the order of their arrival. */
  readonly requests: WorkerRequest[] = [];
  /** Decides what the proxy does with each. */
  rule: (request: WorkerRequest) => Fault | Promise<Fault> = () => PASS;
  readonly #id = crypto.randomUUID();
  readonly #client: PicoClient;
  readonly #labels: string[] = [];
  readonly #labelsByRef = new Map<string, string>();
  /** The handlers that have started, and that the scenario has not taken yet. */
  readonly #started: { readonly ref: string; readonly finish: () => void }[] = [];
  #finishingAll = Promise.withResolvers<void>();
  #proxy: FaultProxy | null = null;
  #report: WorkerReport | null = null;

  constructor(
    private readonly url: string,
    private readonly worker: WorkerProcess,
    private readonly deadlineMs: number,
  ) {
    this.#client = new PicoClient({ url });
  }

  get language(): string {
    return this.worker.language;
  }

  get hasEnded(): boolean {
    return this.#report !== null;
  }

  queue(label: string): PicoQueue {
    return this.#client.queue(`${this.#id}.${label}`);
  }

  async createQueues(labels: readonly string[], settings: Scenario["settings"] = {}): Promise<void> {
    this.#labels.push(...labels);
    await mapConcurrently(labels, CONCURRENT_CREATES_MAX, (label) => this.queue(label).create({ leaseMs: LEASE_MS, ...settings }));
  }

  /** A job that has a `handler` of its own runs that, and does not wait for the scenario. */
  async send(label: string, options: SendOptions = {}, handler: readonly Action[] | null = null): Promise<PicoJob> {
    const ref = await this.queue(label).send(handler, options);
    this.#labelsByRef.set(ref, label);
    return this.queue(label).job(ref);
  }

  /** Sends each queue that many jobs. */
  fill(counts: Readonly<Record<string, number>>): Promise<PicoJob[]> {
    return Promise.all(Object.entries(counts).flatMap(([label, length]) => Array.from({ length }, () => this.send(label))));
  }

  /** By default, the worker lists the queues in the order of their creation. */
  async startWorker(options: WorkerOptions = {}, labels: readonly string[] = this.#labels): Promise<void> {
    this.#proxy = await FaultProxy.start(this.url, (request) => this.#faultFor(request));
    const queues = labels.map((label) => this.queue(label).name);
    const handler = [{ do: "await the runner" }] as const;
    void this.worker.work({ url: this.#proxy.url, queue: this.#id, queues, hasTokenFunction: false, options, handler }).then((report) => {
      this.#report = report;
    });
  }

  requestStop(): void {
    this.worker.stop(this.#id);
  }

  ending(): Promise<WorkerReport> {
    return this.until("the worker's end", () => this.#report);
  }

  /** Finishes all jobs that run. Checks that the worker returns, and that it has told `onError` nothing but what is expected. */
  async stop(reported: RegExp = /^$/): Promise<void> {
    this.requestStop();
    this.#finishingAll.resolve();
    const report = await this.ending();
    assert.equal(report.worker, "returns");
    assert.match(report.reported, reported);
  }

  /** Call it after `stop`, to start another worker on the same queues. */
  async reset(): Promise<void> {
    await this.#proxy?.close();
    this.#proxy = null;
    this.#report = null;
    this.#finishingAll = Promise.withResolvers();
    this.requests.length = 0;
    this.rule = () => PASS;
  }

  /** Waits until the shared route offers a job of each queue, and releases those jobs. */
  async untilOffered(...labels: readonly string[]): Promise<void> {
    for (const label of labels) {
      const queues = [this.queue(label).name];
      const receive = async () => ((await this.forward({ queues })) as { messages: { receipt: string }[] }).messages[0];
      const { receipt } = await this.until("an offered job", receive);
      await this.forward({ queues, max: 0, release: [receipt] });
    }
  }

  /** Waits for the next handler to start. */
  nextJob(): Promise<StartedJob> {
    return this.until("the start of a job", () => {
      // A job may start before its send has returned.
      const queue = this.#labelsByRef.get(this.#started[0]?.ref ?? "");
      const started = queue === undefined ? undefined : this.#started.shift();
      return queue !== undefined && started !== undefined && { queue, handle: this.queue(queue).job(started.ref), finish: started.finish };
    });
  }

  /** Handlers that start together report in any order, so the jobs are sorted by queue. */
  async nextJobs(count: number): Promise<StartedJob[]> {
    const jobs: StartedJob[] = [];
    while (jobs.length < count) jobs.push(await this.nextJob());
    return jobs.sort((left, right) => left.queue.localeCompare(right.queue));
  }

  /** Finishes each of the next jobs as soon as it starts, and returns them in that order. */
  async runJobs(count: number): Promise<StartedJob[]> {
    const jobs: StartedJob[] = [];
    while (jobs.length < count) {
      const job = await this.nextJob();
      job.finish();
      jobs.push(job);
    }
    return jobs;
  }

  async expectNoStart(): Promise<void> {
    await this.pause();
    assert.equal(this.#started.length, 0, "another job has started");
  }

  pause(): Promise<void> {
    return Bun.sleep(QUIET_MS);
  }

  /** Waits for the first request that matches, which may have arrived already. */
  request(what: string, matches: (request: WorkerRequest) => boolean): Promise<WorkerRequest> {
    return this.until(what, () => this.requests.find(matches));
  }

  async outcomeOf(job: PicoJob): Promise<string> {
    return this.until("the end of a job", async () => (await job.describe()).outcome);
  }

  async connectionCount(): Promise<number> {
    return (await this.#proxy?.connectionCount()) ?? 0;
  }

  /** Sends a request to the server, for a rule that changes the request or its response. */
  async forward(body: RequestBody, target = SHARED_PATH): Promise<object> {
    const headers = { "content-type": "application/json" };
    const response = await fetch(this.url + target, { method: "POST", headers, body: JSON.stringify(body) });
    return (await response.json()) as object;
  }

  async until<Found>(what: string, find: () => Found | Promise<Found>): Promise<Exclude<NonNullable<Found>, false>> {
    for (;;) {
      const found = await find();
      if (found) return found as Exclude<NonNullable<Found>, false>;
      if (this.worker.hasExited) throw new Error("the worker's process has exited");
      if (performance.now() > this.deadlineMs) {
        throw new Error(`timed out waiting for ${what}; the last requests were ${JSON.stringify(this.requests.slice(-3))}`);
      }
      await Bun.sleep(CHECK_INTERVAL_MS);
    }
  }

  async close(): Promise<void> {
    if (this.#proxy === null) return;
    this.requestStop();
    await this.#proxy.close();
  }

  #faultFor({ target, body }: ProxiedRequest): Fault | Promise<Fault> {
    const ref = /^\/running\/(.+)/.exec(target)?.[1];
    if (ref !== undefined) {
      const finishing = Promise.withResolvers<void>();
      this.#started.push({ ref, finish: finishing.resolve });
      return Promise.race([finishing.promise, this.#finishingAll.promise]).then(() => ({ kind: "answer", status: 200 }));
    }
    const to = target === SHARED_PATH ? "shared" : (/^\/_sys\/queues\/[^./]+\.([^/?]+)/.exec(target)?.[1] ?? target);
    const jobRef = /\/messages\/([^/?]+)/.exec(target)?.[1];
    const request = { to, target, ref: jobRef, body: JSON.parse(Buffer.from(body).toString() || "{}"), atMs: performance.now() };
    this.requests.push(request);
    return this.rule(request);
  }
}

/** Returns the problems. */
export async function runOnStage(url: string, worker: WorkerProcess, scenario: StagedScenario, timeoutMs: number): Promise<string[]> {
  const stage = new Stage(url, worker, performance.now() + timeoutMs);
  try {
    await scenario.play(stage);
    return [];
  } catch (error) {
    return [error instanceof Error ? (error.stack ?? error.message) : String(error)];
  } finally {
    await stage.close();
  }
}
