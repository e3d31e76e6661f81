/** A job that is sent with the id or the headers of a rerun's replacement is never lost. Release 0.11.0 kept replacements in the source. */
import { expect, test } from "bun:test";
import { withoutRerunHeader } from "../../../../src/cli/copy/append/as-jobs.ts";
import { PicoClient } from "../../../../src/client/index.ts";
import { replacementOf } from "../../../../src/services/queues/core/intake/replacements.ts";
import { textHeader } from "../../../../src/services/queues/definitions/record-headers.ts";
import { RerunLinks } from "../../../../src/services/queues/state/deduplication/rerun-links.ts";
import { HOUR_MS, PayloadCluster } from "../../payloads/payload-cluster.ts";
import { JobRequests } from "../job-requests.ts";
import { deadJob, kill, rerun } from "./dead-jobs.ts";

const SETTINGS = { leaseMs: HOUR_MS, trim: false };

/** Returns a queue with a waiting replacement, and an empty queue with another source. */
async function afterRerun(cluster: PayloadCluster, options: object = {}) {
  const queue = await JobRequests.create(cluster, SETTINGS);
  const other = new JobRequests(cluster, queue.node, "other");
  await other.call("PUT", "", SETTINGS);
  const ref = await rerun(queue, (await deadJob(queue, [], options)).ref, { body: "fixed" });
  return { queue, other, ref, client: new PicoClient({ url: queue.node.url }) };
}

function headersOfMark(queueId: number, atMs: number, source = "/jobs") {
  const id = `moved-0-7-${atMs}`;
  return [
    { name: "pico-rerun", value: JSON.stringify({ source, queue: "jobs", queueId, atMs, id }) },
    { name: "pico-message-id", value: id },
  ];
}

/** Returns the record that a rerun of release 0.11.0 would append to the source now. */
function storedReplacement({ node, cluster, source }: JobRequests) {
  const queueId = node.core.metadata.view.streamByName("queue jobs")?.streamId ?? 0;
  return { headers: headersOfMark(queueId, Math.floor(cluster.clock.nowMs()), source), body: "fixed" };
}

test.each(["order-1", null])("a handler sees the sender's id %p, also after a second rerun", async (id) => {
  await using cluster = new PayloadCluster();
  const { queue, ref, client } = await afterRerun(cluster, id === null ? {} : { id });
  const [first] = await client.queue("jobs").receive();
  await kill(queue, first);
  const second = await rerun(queue, ref);
  const [job] = await client.queue("jobs").receive();
  expect([first.id, job.id, job.firstRef]).toEqual([id, id, second]);
});

test("a job that a handler sends with its own id runs", async () => {
  await using cluster = new PayloadCluster();
  const { other, client } = await afterRerun(cluster, { id: "order-1" });
  const [job] = await client.queue("jobs").receive();
  const ref = await client.queue("other").send("next", { id: job.id });
  expect(await other.refsReceived()).toEqual([ref]);
});

test("a job that inherits the headers of a replacement gets the delay of its queue", async () => {
  await using cluster = new PayloadCluster();
  const { other, client } = await afterRerun(cluster);
  await other.call("PATCH", "", { delayMs: HOUR_MS });
  const [job] = await client.queue("jobs").receive();
  const ref = await client.queue("other").send("next", { headers: job.headers });
  expect(await other.fates(ref)).toEqual(["delayed"]);
});

test.each([
  ["a delivery", "queue"],
  ["a delivery", "other"],
  ["a lookup", "queue"],
  ["the source", "other"],
])("a job runs if it is sent with all headers from %s, to %p", async (from, to) => {
  await using cluster = new PayloadCluster();
  const queues = await afterRerun(cluster);
  const { queue, ref } = queues;
  const records = {
    "a delivery": await queue.receiveOne(),
    "a lookup": await queue.job(ref),
    "the source": storedReplacement(queue),
  };
  await queues[to].sendAll([{ body: "copy", headers: records[from].headers }]);
  expect((await queues[to].call("GET", "/messages")).messages).toMatchObject([{ body: "copy" }]);
  expect(await queues[to].receive()).toMatchObject([{ body: "copy" }]);
});

test.each([
  ["has an id of its own", { name: "pico-message-id", value: "order-2" }],
  ["has a header pico-rerun that is not a mark", { name: "pico-rerun", value: "yes" }],
])("a copy in the same source runs if it %s", async (_, header) => {
  await using cluster = new PayloadCluster();
  const { queue } = await afterRerun(cluster);
  await queue.sendAll([{ body: "copy", headers: [...storedReplacement(queue).headers, header] }]);
  expect(await queue.receive()).toMatchObject([{ body: "fixed" }, { body: "copy" }]);
});

test("a copy in the same source is an ordinary job if it comes from Kafka", () => {
  const headers = headersOfMark(1, 0).map(({ name, value }) => textHeader(name, value));
  const state = { reruns: new RerunLinks(() => false), config: { settings: { source: "/jobs" } }, segmentIdOf: () => null };
  const classify = (fields: object) =>
    replacementOf({ state, queue: "jobs", queueId: 1 }, 2, { offset: 0, timestampMs: 0, headers, ...fields });
  expect([classify({}), classify({ eventTimeMs: 0 })]).toEqual([{ status: "skipped" }, null]);
});

test("a replacement that is replayed into its own source becomes a dead letter, which a redrive runs", async () => {
  await using cluster = new PayloadCluster();
  const { queue } = await afterRerun(cluster);
  await queue.ackAll();
  const replacement = storedReplacement(queue);
  await cluster.clock.advance(11 * 60_000);
  await queue.sendAll([replacement]);
  expect(await queue.receive()).toEqual([]);
  expect(await queue.dead()).toMatchObject([{ body: "fixed", error: expect.stringContaining("redrive it") }]);
  await queue.call("POST", "/redrive");
  expect(await queue.receive()).toMatchObject([{ body: "fixed" }]);
});

test("a queue that is deleted and created again runs the replacement, as it runs the other jobs in its source", async () => {
  await using cluster = new PayloadCluster();
  const node = await cluster.start();
  await node.create("/orders");
  const queue = new JobRequests(cluster, node, "jobs", "/orders");
  await queue.call("PUT", "", { ...SETTINGS, source: queue.source });
  await queue.sendAll([storedReplacement(queue)]);
  expect((await queue.fetch("DELETE", "")).ok).toBe(true);
  await queue.call("PUT", "", { ...SETTINGS, source: queue.source });
  expect(await queue.receive()).toMatchObject([{ body: "fixed" }]);
});

test("a replacement without a commit is skipped, unless pico copy brings it back", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  await queue.sendAll([storedReplacement(queue)]);
  expect(await queue.receive()).toEqual([]);
  await queue.sendAll([withoutRerunHeader(storedReplacement(queue))]);
  expect(await queue.receive()).toMatchObject([{ body: "fixed" }]);
});
