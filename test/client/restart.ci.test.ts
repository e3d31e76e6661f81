/** A client of one node, while the node that it forwards to stops. */
import { expect, test } from "bun:test";
import { DurableStreamsClient, PicoClient } from "../../src/client/index.ts";
import { ROOT, settingsIn } from "../services/auth/secure-cluster.ts";
import { eventually } from "../support/eventually.ts";
import { MemoryNode } from "../support/memory-node.ts";
import { makeTemporaryFolder } from "../support/temporary-folder.ts";

test("no append fails or is stored twice when an owner stops", async () => {
  await using folder = await makeTemporaryFolder();
  await using stopping = await MemoryNode.start({ ...settingsIn(folder.path, 1), routing: "proxy" });
  const creator = new PicoClient({ url: stopping.pico, token: ROOT });
  await creator.stream("/stream").create({ contentType: "text/plain" });
  await using staying = await MemoryNode.start({ ...settingsIn(folder.path, 2), routing: "proxy" });
  await creator.topic("/topic").create({ partitions: 4 });

  const client = new PicoClient({ url: staying.pico, token: ROOT });
  const stream = client.stream("/stream");
  const topic = client.topic("/topic");
  const durable = new DurableStreamsClient({ url: staying.durableStreams, token: ROOT }).stream("/stream");
  await using producer = topic.producer({ id: "p", isShared: true });
  await using rival = topic.producer({ id: "p", isShared: true });
  const writers: ((bodies: string[]) => Promise<unknown>)[] = [
    (bodies) => Promise.all(bodies.map((body) => stream.append(body))),
    (bodies) => Promise.all(bodies.map((body) => durable.append(body))),
    (bodies) => topic.append(bodies.map((body) => ({ key: body, body }))),
    (bodies) => Promise.all(bodies.map((body) => producer.append({ key: body, body }))),
    (bodies) => Promise.all(bodies.map((body) => rival.append({ key: body, body }))),
  ];

  const acknowledged: string[] = [];
  let hasStopped = false;
  const writing = writers.map(async (write, writer) => {
    for (let round = 0; !hasStopped; round++) {
      const bodies = [0, 1, 2, 3].map((index) => `${writer}-${round}-${index}`);
      await write(bodies);
      acknowledged.push(...bodies);
    }
  });
  const outcomes = Promise.allSettled(writing);
  await eventually(() => acknowledged.length >= 100);
  await stopping[Symbol.asyncDispose]();
  hasStopped = true;

  expect((await outcomes).flatMap((outcome, writer) => (outcome.status === "rejected" ? `${writer}: ${outcome.reason}` : []))).toEqual([]);
  const records = await Promise.all([stream, topic].map((handle) => Array.fromAsync(handle.records({ live: "off" }))));
  const stored = records.flat().map((record) => record.text());
  expect(stored.sort()).toEqual(acknowledged.sort());
});
