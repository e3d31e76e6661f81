/** Leaves jobs with outputs and steps that are not running, and shows where their queue has stored those. */
import { expect } from "bun:test";
import { HOUR_MS } from "../../../../../payloads/payload-cluster.ts";
import { StoredJobStreams } from "../../../../model/outputs/stored-job-streams.ts";
import { outputStreams, streamOf, UPKEEP_MS } from "../../../../service/outputs/results.ts";

export const TTL_MS = 2 * HOUR_MS;
/** Longer than any test. */
export const LONG_MS = 12 * HOUR_MS;
export const SETTINGS = { leaseMs: LONG_MS, outputTtlMs: TTL_MS, hideErrors: false };
/** Older records are parked. */
export const INLINE_MS_MAX = 600_000;

export const PROGRESS = { type: "progress", value: "half done" };
export const DEAD = { type: "dead", error: "bad" };
export const RESULT = { type: "result", value: 7 };

export const report = (queue, { ref, receipt }, body) => queue.call("POST", `/messages/${ref}/output`, { receipt, ...body });
export const eventsOf = async (queue, { ref }) => (await queue.call("GET", `/messages/${ref}/output?from=0`)).events;
export const stepsOf = async (queue, { ref }) => (await queue.call("GET", `/messages/${ref}/steps`)).steps;
export const reject = (queue, { receipt }) => queue.settle({ reject: [{ receipt, error: DEAD.error }] });
export const streamsWith = (queue, prefix) => queue.node.core.metadata.view.listStreams(prefix, null, 1000);
export const ownStreams = (queue) => [...outputStreams(queue), ...streamsWith(queue, "steps ").map(({ name }) => name)];

export async function storeStep(queue, { ref, receipt }, from) {
  const step = { type: "step", name: `step ${from}`, value: from };
  expect(await queue.call("POST", `/messages/${ref}/steps`, { receipt, from, step })).toMatchObject({ stored: true });
}

/** The job has one event and one step. */
export async function running(queue) {
  await queue.post({ output: true });
  const job = await queue.receiveOne();
  await report(queue, job, { seq: 0, progress: [PROGRESS.value] });
  await storeStep(queue, job, 0);
  return job;
}

export async function dead(queue) {
  const job = await running(queue);
  await reject(queue, job);
  return job;
}

/** Returns dead jobs whose records are parked together. */
export async function parked(queue, count = 1) {
  const jobs = [];
  while (jobs.length < count) jobs.push(await dead(queue));
  await pass(queue, INLINE_MS_MAX);
  for (const job of jobs) expect(await placeOf(queue, job)).toBe("parked");
  return jobs;
}

export async function succeed(queue, job) {
  await report(queue, job, { result: RESULT.value });
  await queue.settle({ ack: [job.receipt] });
}

/** Lets time pass as if the machine had slept. Then it loads the queue, and lets retention and some upkeeps run. */
export async function pass(queue, ms, upkeepCount = 1) {
  const { clock } = queue.cluster;
  clock.stall(ms);
  await clock.advance(1000);
  await queue.cluster.during(queue.describe());
  await clock.advance(upkeepCount * UPKEEP_MS);
}

/** Gives the queue time to find the outputs that may expire and to pack them, and then lets those packs expire. */
export async function outlastTtl(queue) {
  await pass(queue, TTL_MS / 10, 3);
  await pass(queue, 1.2 * TTL_MS);
}

/** Returns the names that are inline or parked, in any queue. */
export async function storedNames(queue) {
  return (await new StoredJobStreams().read(queue.node.core)).map(({ name }) => name);
}

/** Returns "inline", "parked" or "stream" for the job's output, or null if it is among the results or gone. */
export async function placeOf(queue, { ref }) {
  const name = streamOf(queue, ref);
  if (outputStreams(queue).includes(name)) return "stream";
  return (await new StoredJobStreams().read(queue.node.core)).find((each) => each.name === name)?.place ?? null;
}
