/**
 * Notes what a queue has acknowledged of the outputs and steps of its jobs, and checks two laws against that, through the public routes:
 * - Every report, result and step can be read until its time is over, at the same offset, by reference and by name.
 * - An output that was deleted or has expired never comes back.
 *
 * Each change is *certain*, unless it got no response or was made during a backup that has been restored.
 */
import { QueueApi, succeeded } from "../api.ts";
import { expectEqual, fail } from "../difference.ts";
import { LONG_MS } from "../set-ups.ts";

export const KEPT = "what was acknowledged can be read";
export const STAYS_GONE = "a removed output never comes back";

export class Ledger {
  /** While it is true, a restore may undo each change. */
  isBackupRunning = false;
  readonly api;
  /** By name. Each has the `events` and `steps` that it may have, and the counts of those that are certain. */
  readonly #jobs = new Map();

  /** `node` is one node or several. */
  constructor(
    private readonly node,
    private readonly queueId: () => number,
  ) {
    this.api = new QueueApi(node, "jobs");
  }

  /** Sends a job, and leases it for longer than any story. */
  async start(name) {
    const { ref } = await this.api.call("POST", "/messages", { body: name, output: true });
    const receipt = await this.#lease(ref);
    const isCertain = !this.isBackupRunning;
    this.#jobs.set(name, { name, ref, receipt, isCertain, events: [], eventCount: 0, steps: [], stepCount: 0, removal: null });
  }

  async report(name, value) {
    await this.#write(this.#jobs.get(name), { progress: [value] }, { type: "progress", value });
  }

  async step(name, value) {
    const job = this.#jobs.get(name);
    const from = job.steps.length;
    job.steps.push(value);
    const step = { type: "step", name: `step ${from}`, value };
    const { stored } = await this.api.call("POST", `/messages/${job.ref}/steps`, { receipt: job.receipt, from, step });
    expectEqual("a step is stored", name, stored, true);
    if (!this.isBackupRunning) job.stepCount = job.steps.length;
  }

  async succeed(name) {
    const job = this.#jobs.get(name);
    const value = `result of ${name}`;
    job.mayHaveEnded = true;
    await this.#write(job, { result: value }, { type: "result", value });
    await this.api.call("POST", "/settle", { ack: [job.receipt] });
  }

  /** The job sleeps for longer than any story. */
  async snooze(name) {
    await this.api.call("POST", "/settle", { snooze: [{ receipt: this.#jobs.get(name).receipt, delayMs: LONG_MS }] });
  }

  async wake(name) {
    const job = this.#jobs.get(name);
    await this.api.call("POST", `/messages/${job.ref}/retry`);
    job.receipt = await this.#lease(job.ref);
  }

  async cancel(name) {
    const job = this.#jobs.get(name);
    job.mayHaveEnded = true;
    await this.api.call("DELETE", `/messages/${job.ref}`);
  }

  /** Reads the output by its name, as a page does. */
  async follow(name) {
    await this.#checkByName(this.#jobs.get(name));
  }

  async read(name) {
    await this.#checkByRef(this.#jobs.get(name));
  }

  async delete(name) {
    const job = this.#jobs.get(name);
    job.removal = "possible";
    succeeded("delete", await this.node.request("DELETE", this.streamOf(name)));
    if (!this.isBackupRunning) job.removal = "certain";
  }

  /** Discards the outputs of all jobs that have ended. */
  async discardResults(nowMs) {
    const ended = [...this.#jobs.values()].filter(({ mayHaveEnded }) => mayHaveEnded);
    for (const job of ended) job.removal ??= "possible";
    await this.api.call("POST", "/discard-results", { before: Math.floor(nowMs) + 1 });
    if (!this.isBackupRunning) for (const job of ended) job.removal = "certain";
  }

  /** Call it once the output's time is long over. */
  expire(name) {
    this.#jobs.get(name).removal = "certain";
  }

  isRemoved(name) {
    return this.#jobs.get(name).removal !== null;
  }

  streamOf(name) {
    const { ref } = this.#jobs.get(name);
    return `/jobs/output/${this.queueId().toString(36)}${ref.slice(ref.indexOf("-"))}`;
  }

  /** Also lists the outputs. Neither gives them streams. */
  async checkByRef() {
    for (const job of this.#certainJobs()) {
      await this.#checkByRef(job);
      await this.#checkSteps(job);
    }
    await this.#checkList();
  }

  async checkByName() {
    for (const job of this.#certainJobs()) await this.#checkByName(job);
  }

  /** A restore may remove any other job from the source. */
  #certainJobs() {
    return [...this.#jobs.values()].filter(({ isCertain }) => isCertain);
  }

  async #lease(ref) {
    const { messages } = await this.api.call("POST", "/receive", { max: 100, leaseMs: LONG_MS });
    return messages.find((message) => message.ref === ref).receipt;
  }

  async #write(job, report, event) {
    job.events.push(event);
    const { status } = await this.api.call("POST", `/messages/${job.ref}/output`, { receipt: job.receipt, ...report });
    expectEqual("a report is stored", job.name, status, event.type === "result" ? "finished" : "running");
    if (!this.isBackupRunning) job.eventCount = job.events.length;
  }

  async #checkByRef(job) {
    const events = [];
    for (;;) {
      const page = await this.api.call("GET", `/messages/${job.ref}/output?from=${events.length}`);
      events.push(...page.events);
      if (page.events.length === 0 || page.end !== undefined) return this.#checkEvents(job, events);
    }
  }

  async #checkByName(job) {
    const response = await this.node.request("GET", `${this.streamOf(job.name)}?seq=0&bytes=0`);
    const records = response.status === 404 ? [] : succeeded("read by name", response);
    for (const [offset, { seq }] of records.entries()) expectEqual(KEPT, `an offset of ${job.name}`, seq, offset);
    this.#checkEvents(
      job,
      records.map(({ body }) => JSON.parse(body)),
    );
  }

  /** What a read has shown is certain from then on. */
  #checkEvents(job, all) {
    // The queue says so if a job has ended and its result is missing.
    const events = all.at(-1)?.type === "removed" ? all.slice(0, -1) : all;
    if (job.removal === "certain") {
      if (events.length > 0) fail(STAYS_GONE, `${job.name} has ${events.length} events`);
    } else if (job.removal === "possible" && events.length === 0) {
      if (!this.isBackupRunning) job.removal = "certain";
    } else {
      expectEqual(KEPT, `the output of ${job.name}`, events, job.events.slice(0, Math.max(job.eventCount, events.length)));
      if (!this.isBackupRunning) job.eventCount = events.length;
    }
  }

  async #checkList() {
    const { items } = succeeded("list", await this.node.request("GET", "/?prefix=/jobs/output/"));
    for (const { name, removal, eventCount } of this.#certainJobs()) {
      const isListed = items.some((item) => item.name === this.streamOf(name));
      if (removal === "certain" && isListed) fail(STAYS_GONE, `the output of ${name} is listed`);
      if (removal === null && eventCount > 0 && !isListed) fail(KEPT, `the output of ${name} is not listed`);
    }
  }

  async #checkSteps(job) {
    const { steps } = await this.api.call("GET", `/messages/${job.ref}/steps`);
    if (job.mayHaveEnded && steps.length === 0) return;
    const values = steps.map(({ value }) => value);
    expectEqual(KEPT, `the steps of ${job.name}`, values, job.steps.slice(0, Math.max(job.stepCount, values.length)));
  }
}
