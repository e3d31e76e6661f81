/** A job keeps its event time when it dies and when it comes back. */
import { expect, test } from "bun:test";
import { DEAD_LETTER_QUEUE_LABEL } from "../../../../src/wire/queue-settings.ts";
import { PayloadCluster } from "../../payloads/payload-cluster.ts";
import { JobRequests } from "../job-requests.ts";
import { kill, rerun } from "../recovery/dead-jobs.ts";

const NOON_MS = Date.parse("2020-03-01T12:00:00Z");
const TIMED = { event_time: NOON_MS };

test.each([
  ["its own dead letters", {}],
  ["a dead-letter queue", { deadLetters: "/failed", labels: { [DEAD_LETTER_QUEUE_LABEL]: "failed" } }],
])("a job keeps its event time through a redrive from %s", async (_, settings) => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, settings);
  if ("deadLetters" in settings) await new JobRequests(cluster, queue.node, "failed").call("PUT", "", {});
  const ticket = await queue.node.prepare(queue.source, "large");
  await queue.sendAll([{ body: "small", ...TIMED }, { payload: ticket, ...TIMED }, { body: "untimed" }]);
  await queue.rejectAll();
  const expected = [NOON_MS, NOON_MS, undefined];
  expect((await queue.dead()).map((letter) => letter.event_time)).toEqual(expected);
  await queue.call("POST", "/redrive");
  expect((await queue.receive()).map((job) => job.event_time)).toEqual(expected);
});

test.each([{}, { body: "fixed" }])("a rerun with %j keeps the event time, and another queue on the source skips it", async (request) => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, { trim: false });
  const other = new JobRequests(cluster, queue.node, "other", queue.source);
  await other.call("PUT", "", { source: queue.source, trim: false });
  await queue.sendAll([{ body: "bad", ...TIMED }]);
  await other.ackAll();
  const job = await queue.receiveOne();
  await kill(queue, job);
  const ref = await rerun(queue, job.ref, request);
  expect(await queue.receive()).toMatchObject([{ ref, ...TIMED }]);
  expect(await other.receive()).toEqual([]);
});
