/** What a queue costs, and what it reports when it grows. */
import { expect, spyOn, test } from "bun:test";
import { MESSAGE_HEADERS } from "../../../src/wire/queue-settings.ts";
import { HOUR_MS, PayloadCluster } from "../payloads/payload-cluster.ts";
import { bodiesOf, QueueRequests, receiptsOf } from "./queue-requests.ts";

function delayed({ node }: QueueRequests, body: string, delayMs: number): object {
  return { body, headers: [{ name: MESSAGE_HEADERS.deliverAt, value: String(Math.floor(node.core.metadata.databaseNowMs()) + delayMs) }] };
}

test("a job that falls due is read without its neighbours, which keep their own times", async () => {
  await using cluster = new PayloadCluster();
  const queue = await QueueRequests.create(cluster);
  await queue.sendAll([3, 1, 4, 2].map((turn) => delayed(queue, String(turn), turn * 5000)));
  await queue.describe();
  const reads = spyOn(queue.node.core.cluster, "readRange");
  for (const body of ["1", "2", "3", "4"]) {
    await cluster.clock.advance(5001);
    expect(bodiesOf(await queue.receive())).toEqual([body]);
  }
  expect(reads.mock.calls[0]?.slice(1)).toEqual([1, 2]);
});

test("deleting a queue with messages does not log them as lost", async () => {
  await using cluster = new PayloadCluster();
  using warn = spyOn(cluster.log, "warn");
  const queue = await QueueRequests.create(cluster);
  await queue.sendAll(["a", "b"]);
  await queue.describe();
  const streams = queue.node.core.cluster;
  const deleteStream = streams.delete.bind(streams);
  streams.delete = async (name) => {
    await deleteStream(name);
    await queue.describe();
  };
  expect((await queue.fetch("DELETE", "")).status).toBe(204);
  expect(warn.mock.calls).toEqual([]);
});

test("a trim does not list the other queues", async () => {
  await using cluster = new PayloadCluster();
  const queue = await QueueRequests.create(cluster);
  const { view } = queue.node.core.metadata;
  await queue.sendAll(["done", delayed(queue, "later", HOUR_MS)]);
  await queue.settle({ ack: receiptsOf(await queue.receive()) });
  const lists = spyOn(view, "listStreams");
  await cluster.clock.advance(11_000);
  expect(view.streamByName("/jobs")?.startOffset).toBe(1);
  expect(lists.mock.calls.filter(([prefix]) => prefix === "queue ")).toEqual([]);
});
