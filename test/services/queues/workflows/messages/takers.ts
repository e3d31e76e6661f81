/** A job that takes messages, as a worker without a client library runs it. */
import { expect } from "bun:test";
import type { PayloadCluster } from "../../../payloads/payload-cluster.ts";
import { JobRequests } from "../../job-requests.ts";
import { NEW_WORKER } from "../steps/failing-jobs.ts";

export const HOUR_MS = 3_600_000;
/** A step with this value moves the job's steps into a stream of their own. */
export const LARGE_VALUE = "x".repeat(70_000);

export class Taker {
  /** The number of records that the worker has. */
  from = 0;

  constructor(
    public queue: JobRequests,
    readonly job,
  ) {}

  /** Receives the queue's only ready job. */
  static async receive(queue: JobRequests): Promise<Taker> {
    return new Taker(queue, await queue.receiveOne(NEW_WORKER));
  }

  /** Creates an ordered queue, and receives the first job of the key "a". */
  static async start(cluster: PayloadCluster, settings = {}, job = {}): Promise<Taker> {
    const queue = await JobRequests.create(cluster, { ordered: true, leaseMs: 12 * HOUR_MS, ...settings });
    await queue.post({ key: "a", body: "0", ...job });
    return Taker.receive(queue);
  }

  get ref(): string {
    return this.job.ref;
  }

  /** Sends a job of the key "a", and returns its reference once the queue has read it. */
  async send(value, members = {}): Promise<string> {
    const ref = await this.queue.post({ key: "a", body: JSON.stringify(value), ...members });
    await this.queue.job(ref);
    return ref;
  }

  async exchange(members = {}) {
    const response = await this.queue.call("POST", `/messages/${this.ref}/steps`, {
      receipt: this.job.receipt,
      from: this.from,
      ...members,
    });
    this.from = response.next;
    return response;
  }

  errorOf(step: object): Promise<string> {
    return this.queue.errorOf("POST", `/messages/${this.ref}/steps`, { receipt: this.job.receipt, from: this.from, step });
  }

  async listen(members = {}) {
    const request = { ref: this.ref, receipt: this.job.receipt, from: this.from, waitMs: 1000, ...members };
    return (await this.queue.call("POST", "/steps", { requests: [request] })).responses[0];
  }

  step(name: string, value = 1) {
    return this.exchange({ step: { type: "step", name, value } });
  }

  wait(name: string, ms = HOUR_MS) {
    return this.exchange({ step: startOf(name, ms) });
  }

  take(name: string, took: string) {
    return this.exchange({ step: takeOf(name, took) });
  }

  timeOut(name: string, members = {}) {
    return this.exchange({ step: { type: "elapsed", name: `${name} (next)` }, ...members });
  }

  /** Begins a wait, takes what it is offered, and returns that value. */
  async next(name: string) {
    const { offer } = await this.wait(name);
    expect(await this.take(name, offer.ref)).toMatchObject({ stored: true });
    return offer.value;
  }

  snooze() {
    return this.queue.settle({ snooze: [{ receipt: this.job.receipt, delayMs: HOUR_MS }] });
  }

  ack() {
    return this.queue.settle({ ack: [this.job.receipt] });
  }

  async die(): Promise<void> {
    await this.queue.settle({ reject: [{ receipt: this.job.receipt, error: "bad" }] });
    await this.queue.dead();
  }

  /** Returns the values of the messages in the job's steps. */
  async messages() {
    const { steps } = await this.queue.call("GET", `/messages/${this.ref}/steps`);
    return steps.filter(({ took }) => took !== undefined).map(({ value }) => value);
  }
}

export function startOf(name: string, ms = HOUR_MS) {
  return { type: "wait", name: `${name} (next)`, ms, forNext: true };
}

export function takeOf(name: string, took: string) {
  return { type: "signal", name: `${name} (next)`, took };
}
