/** Jobs whose steps fail, as a worker without a client library stores them. */
import { expect } from "bun:test";
import { toTextRecord } from "../../../../../src/services/queues/definitions/output-streams.ts";
import { STEPS_VERSION } from "../../../../../src/wire/jobs.ts";
import type { PayloadCluster } from "../../../payloads/payload-cluster.ts";
import { JobRequests } from "../../job-requests.ts";

/** The member of a receive by which a worker says that it replays failures. */
export const NEW_WORKER = { stepsVersion: STEPS_VERSION };

export function failure(type: string, attempt: number) {
  return { type, name: "ship", value: { attempt, error: { name: "Error", message: "the carrier is down" } }, seen: 0, used: 0 };
}

export function exchange(queue: JobRequests, { ref, receipt }, from: number, step: object) {
  return queue.call("POST", `/messages/${ref}/steps`, { receipt, from, step });
}

/** Stores the first records of a job, and returns the responses. */
export async function storeAll(queue: JobRequests, job, steps: readonly object[]) {
  const responses = [];
  for (const [from, step] of steps.entries()) responses.push(await exchange(queue, job, from, step));
  expect(responses.filter(({ stored }) => !stored)).toEqual([]);
  return responses;
}

/**
 * Adds steps to the `from` records of the queue's only job with steps, until it has `count`. All but the first bypass the queue, because
 * thousands of requests would take long.
 */
export async function fillSteps(queue: JobRequests, job, from: number, count: number): Promise<void> {
  await exchange(queue, job, from, { type: "step", name: "large", value: "x".repeat(70_000) });
  const { streams, metadata } = queue.node.core;
  const [{ name }] = metadata.view.listStreams("steps ", null, 1);
  const texts = Array.from({ length: count - from - 1 }, (_, at) => `{"type":"step","name":"filler ${at}","atMs":0}`);
  await streams.append({
    name,
    records: texts.map(toTextRecord),
    close: false,
    producer: null,
    matchTail: null,
    streamSeq: null,
    mimeType: null,
  });
}

export async function leasedJob(cluster: PayloadCluster, settings = {}) {
  const queue = await JobRequests.create(cluster, { leaseMs: 3_600_000, ...settings });
  await queue.post();
  return { queue, job: await queue.receiveOne() };
}
