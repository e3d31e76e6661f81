/** Jobs that wait for the next job of their key, as a worker without a client library runs them. */
import { expect } from "bun:test";
import { STEPS_VERSION } from "../../../../../src/wire/jobs.ts";
import { HOUR_MS, type PayloadCluster } from "../../../payloads/payload-cluster.ts";
import { JobRequests } from "../../job-requests.ts";

/** More than the cursor ingests for a taker. */
export const BACKLOG = 2500;

export class TakerRequests extends JobRequests {
  static async create(cluster: PayloadCluster, settings: object = {}, sourceHeaders?: Record<string, string>): Promise<TakerRequests> {
    const queue = new TakerRequests(cluster, await cluster.start());
    if (sourceHeaders !== undefined) await queue.node.create("/jobs", sourceHeaders);
    await queue.call("PUT", "", { ordered: true, leaseMs: HOUR_MS, ...settings });
    return queue;
  }

  async restart(): Promise<TakerRequests> {
    return new TakerRequests(this.cluster, await this.cluster.start());
  }

  receive(request: object = {}) {
    return super.receive({ stepsVersion: STEPS_VERSION, ...request });
  }

  /** Sends a job, and leases it. */
  async start(key = "chat"): Promise<Taker> {
    const ref = await this.post({ key, body: "0" });
    const job = await this.receiveOne();
    expect(job.ref).toBe(ref);
    return new Taker(this, job);
  }

  message(body: number | string, members: object = {}): Promise<string> {
    return this.post({ key: "chat", body: String(body), ...members });
  }

  /** Sends jobs that each have a key of their own. */
  async flood(count = BACKLOG): Promise<void> {
    for (let from = 0; from < count; from += 1000) {
      await this.sendAll(Array.from({ length: Math.min(1000, count - from) }, (_, at) => ({ key: `other ${from + at}`, body: "0" })));
    }
  }

  /** The number of jobs that have entries. Unlike a request, this reads nothing. */
  get jobsInMemory(): number {
    return this.node.core.queues.loadedMemory().find(({ name }) => name === this.name).jobs;
  }

  /** Lets the background work finish. */
  async pause(ms = 100): Promise<void> {
    await this.cluster.clock.advance(ms);
  }
}

export class Taker {
  #from = 0;
  #turn = 0;

  constructor(
    public queue: TakerRequests,
    public job,
  ) {}

  get #name(): string {
    return `message ${this.#turn} (next)`;
  }

  async exchange(members: object = {}) {
    const { ref, receipt } = this.job;
    const request = this.queue.call("POST", `/messages/${ref}/steps`, { receipt, from: this.#from, ...members });
    const response = await this.queue.cluster.during(request);
    this.#from = response.next;
    return response;
  }

  async beginWait(ms = HOUR_MS, members: object = {}) {
    this.#turn += 1;
    return this.exchange({ step: { type: "wait", name: this.#name, ms, forNext: true, ...members } });
  }

  /** Resolves with the response, or with "open" if there is no news. */
  async listen(waitMs: number, members: object = {}) {
    const { ref, receipt } = this.job;
    const [response] = await this.queue.node.core.queues
      .jobs(this.queue.name)
      .exchangeStepBatch([[ref, { receipt, from: this.#from, step: null, waitMs, ...members }]]);
    return response;
  }

  /** Takes the job that is offered, and returns its body. */
  async take(): Promise<unknown> {
    const { offer } = await this.exchange();
    expect(offer).toBeDefined();
    expect(await this.exchange({ step: { type: "signal", name: this.#name, took: offer.ref } })).toMatchObject({ stored: true });
    return offer.value;
  }

  timeOut() {
    return this.exchange({ step: { type: "elapsed", name: this.#name } });
  }

  async sleep(delayMs = HOUR_MS): Promise<void> {
    expect(await this.queue.settle({ snooze: [{ receipt: this.job.receipt, delayMs }] })).toEqual([]);
  }

  /** Expects the job to be the next that a worker gets. */
  async resume(): Promise<void> {
    const job = await this.queue.receiveOne();
    expect(job.ref).toBe(this.job.ref);
    this.job = job;
  }
}
