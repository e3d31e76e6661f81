/** Gives a real node's queue "jobs" an output in every place, and shows what clients can then read. */
import { expect } from "bun:test";
import { eventually } from "../../../../support/eventually.ts";

/** Sends a request to the node's Pico listener. */
export type Send = (path: string, init?: RequestInit) => Promise<Response>;

const QUEUE = "/_sys/queues/jobs";
/** Together they are enough for a queue to pack without waiting for its upkeep. */
const FILLER_COUNT = 20;
const FILLER_RESULT = "x".repeat(60_000);
const DEAD_COUNT = 150;
const LARGE_STEP = "y".repeat(70_000);

const progress = (value) => ({ type: "progress", value });
const result = (value) => ({ type: "result", value });

/** What `readAll` must return. */
export const EXPECTED = {
  running: { events: [progress("running")], steps: ["small"] },
  followed: { events: [progress("followed"), progress("more")], steps: ["small", LARGE_STEP] },
  packed: { events: [progress("packed"), result("packed")], steps: [] },
  deleted: { events: [], steps: [] },
};

export class JobsQueue {
  constructor(private readonly send: Send) {}

  async call(method: string, path: string, body?: object) {
    const response = await this.send(QUEUE + path, { method, ...(body && { body: JSON.stringify(body) }) });
    if (!response.ok) throw new Error(`${method} ${path}: ${response.status} ${await response.text()}`);
    return response.json();
  }

  /** Sends a job and receives it. */
  async start(body: string) {
    await this.call("POST", "/messages", { body, output: true });
    const { messages } = await this.call("POST", "/receive", { max: 1, waitMs: 20_000 });
    return { ref: messages[0].ref, receipt: messages[0].receipt };
  }

  async report({ ref, receipt }, report: object): Promise<void> {
    expect((await this.call("POST", `/messages/${ref}/output`, { receipt, ...report })).status).not.toBe("stale");
  }

  async step({ ref, receipt }, from: number, value: string): Promise<void> {
    const step = { type: "step", name: `step ${from}`, value };
    expect(await this.call("POST", `/messages/${ref}/steps`, { receipt, from, step })).toMatchObject({ stored: true });
  }

  async succeed(job, value: string): Promise<void> {
    await this.report(job, { result: value });
    await this.call("POST", "/settle", { ack: [job.receipt] });
  }

  /** Leaves more output of dead jobs than a queue keeps in its state. Returns the reference of the oldest, and the `events` of each. */
  async exceedBudget() {
    const refs = [];
    while (refs.length < DEAD_COUNT) {
      const job = await this.start("dead");
      await this.report(job, { progress: [FILLER_RESULT] });
      await this.call("POST", "/settle", { reject: [{ receipt: job.receipt, error: "bad" }] });
      refs.push(job.ref);
    }
    return { ref: refs[0], events: [progress(FILLER_RESULT), { type: "dead", error: "bad" }] };
  }

  /** Creates the queue, and returns the jobs of `EXPECTED`. Each has the name of its output's `stream`, which only "followed" has opened. */
  async fill(isPacked: () => Promise<boolean>) {
    await this.call("PUT", "", { leaseMs: 3_600_000, trim: true, hideErrors: false });
    const jobs = {};
    for (const name of Object.keys(EXPECTED)) {
      jobs[name] = await this.start(name);
      await this.report(jobs[name], { progress: [name] });
    }
    const { running, followed, packed, deleted } = jobs;
    for (const job of [running, followed]) await this.step(job, 0, "small");
    await this.step(followed, 1, LARGE_STEP);
    const { stream } = await this.call("PUT", `/messages/${followed.ref}/output`);
    await this.report(followed, { progress: ["more"] });
    // A name differs from the reference only before the first hyphen.
    const prefix = stream.slice(0, stream.indexOf("-"));
    for (const job of Object.values(jobs)) job.stream = prefix + job.ref.slice(job.ref.indexOf("-"));

    await this.succeed(packed, "packed");
    await this.succeed(deleted, "deleted");
    for (let count = 0; count < FILLER_COUNT; count++) await this.succeed(await this.start("filler"), FILLER_RESULT);
    await eventually("the results are packed", isPacked, 60_000);
    expect((await this.send(deleted.stream, { method: "DELETE" })).status).toBe(204);
    return jobs;
  }

  async readAll(jobs, how: "by reference" | "by name") {
    const found = {};
    for (const [name, { ref, stream }] of Object.entries(jobs)) {
      const events = how === "by name" ? await this.eventsOf(stream) : (await this.call("GET", `/messages/${ref}/output?from=0`)).events;
      const { steps } = await this.call("GET", `/messages/${ref}/steps`);
      found[name] = { events, steps: steps.map(({ value }) => value) };
    }
    return found;
  }

  /** A stream that does not exist has no events. */
  async eventsOf(stream: string) {
    const response = await this.send(`${stream}?seq=0`);
    if (response.status === 404) return [];
    if (!response.ok) throw new Error(`GET ${stream}: ${response.status} ${await response.text()}`);
    const records = await response.json();
    expect(records.map(({ seq }) => seq)).toEqual([...records.keys()]);
    return records.map(({ body }) => JSON.parse(body));
  }
}

export function sendTo(url: string, token?: string): Send {
  const headers = token === undefined ? {} : { authorization: `Bearer ${token}` };
  return (path, init) => fetch(url + path, { ...init, headers });
}

/** Counts the streams with this prefix, including hidden ones. */
export async function countStreams(admin: Send, prefix: string): Promise<number> {
  return (await (await admin(`/admin/space?prefix=${encodeURIComponent(prefix)}`)).json()).count;
}

/** Returns the condition for `fill`. `earlierCount` is the number of other queues that have packs. */
export function hasPacks(admin: Send, earlierCount = 0): () => Promise<boolean> {
  return async () => (await countStreams(admin, "results ")) > earlierCount;
}
