import { expect, test } from "bun:test";
import { startKafkaCluster } from "../support/nodes.ts";

test("both nodes name the owner as the leader", async () => {
  await using cluster = await startKafkaCluster();
  for (const node of [cluster.second, cluster.first]) {
    const { topics, brokers } = await (await node.connect()).request("Metadata", 12, { topics: [{ name: "orders.eu" }] });
    expect(brokers.map(({ port }) => port)).toEqual([cluster.first.port, cluster.second.port]);
    expect(topics).toMatchObject([{ errorCode: 0, partitions: [{ leaderId: 2 }] }]);
  }
}, 30_000);
