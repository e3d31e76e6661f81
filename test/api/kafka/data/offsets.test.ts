import { expect, spyOn, test } from "bun:test";
import { WorkQueue } from "../../../../src/lib/async/work-queue.ts";
import { startKafkaNode } from "../support/nodes.ts";
import { createStream } from "./requests.ts";

test("ListOffsets yields after each group of partitions, and not after each partition", async () => {
  await using node = await startKafkaNode();
  await createStream(node, "wide", { "pico-partitions": "600" });
  const client = await node.connect();
  const partitions = Array.from({ length: 600 }, (_, partitionIndex) => ({ partitionIndex, timestamp: -1 }));
  const listErrors = async (): Promise<number[] | undefined> => {
    const { topics } = await client.request("ListOffsets", 7, { topics: [{ name: "wide", partitions }] });
    return topics[0]?.partitions.map(({ errorCode }) => errorCode);
  };
  // The first request opens the partitions, whose turns depend on the database.
  await listErrors();
  using turns = spyOn(WorkQueue.prototype, "run");
  expect(await listErrors()).toEqual(partitions.map(() => 0));
  expect(turns.mock.calls.length).toBeWithin(2, 10);
}, 60_000);
