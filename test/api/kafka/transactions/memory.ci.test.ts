/** What clients see when the open transactions of a small node have used up their memory. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { ManualMemory } from "../../../support/manual-memory.ts";
import { MemoryNode } from "../../../support/memory-node.ts";
import { KAFKA_ON_ANY_PORT } from "../support/nodes.ts";
import { RawKafkaClient } from "../support/raw-client.ts";
import { errorNameOf, GROUP, RawProducer, readSettled, TOPIC } from "./producer.ts";

setDefaultTimeout(180_000);

const PARTITIONS = Array.from({ length: 500 }, (_, at) => at);

test("wide transactions get errors that clients retry, while a small one commits", async () => {
  const memory = new ManualMemory();
  const memoryLimit = { bytes: memory.limitBytes, source: "flag" } as const;
  await using node = await MemoryNode.startWithPressure(memory, { kafka: KAFKA_ON_ANY_PORT, memoryLimit });
  using client = await RawKafkaClient.connect(Number(node.kafka?.split(":").at(-1)));
  await client.request("CreateTopics", 7, { topics: [{ name: TOPIC, numPartitions: PARTITIONS.length, replicationFactor: 1 }] });
  const wide = Array.from({ length: 70 }, (_, at) => new RawProducer(client, 1, `wide-${at}`));
  const growing = new RawProducer(client, 2, "growing");
  for (const producer of [...wide, growing]) expect(await producer.init()).toBe("NONE");
  const partitions = PARTITIONS.map((partitionIndex) => ({ partitionIndex, committedOffset: 1, committedMetadata: "m".repeat(1000) }));
  const withOffsets = new RawProducer(client, 2, "offsets");
  await withOffsets.init();
  const body = { ...withOffsets.identity, groupId: GROUP, topics: [{ name: TOPIC, partitions }] };
  expect(errorNameOf((await client.request("TxnOffsetCommit", 5, body)).topics[0]?.partitions[0]?.errorCode)).toBe("NONE");

  // So close to the limit, the outcome does not depend on the time between the requests.
  memory.measure("full", memory.limitBytes);
  const outcomes: string[] = [];
  for (const producer of wide) outcomes.push(...new Set(await producer.add(PARTITIONS)));
  // The offsets take as much of the 16 MiB as two transactions. 63 more fit, and one has the turn.
  expect(outcomes).toEqual([...Array(64).fill("NONE"), ...Array(6).fill("CONCURRENT_TRANSACTIONS")]);

  for (let partition = 0; partition < 32; partition++) expect(await growing.send("small", partition)).toBe("NONE");
  expect(await growing.send("wide", 32)).toBe("NOT_ENOUGH_REPLICAS");
  expect(await growing.end("commit")).toBe("NONE");
  expect(await readSettled(client)).toEqual(["small"]);
});
