/** What the clients of two nodes in two zones see. */
import { expect, test } from "bun:test";
import { PicoClient } from "../../../../src/client/index.ts";
import { ok, settingsIn } from "../../../services/auth/secure-cluster.ts";
import { eventually } from "../../../support/eventually.ts";
import { makeTemporaryFolder } from "../../../support/temporary-folder.ts";
import { ConsumerClient, settle } from "../groups/consumer-client.ts";
import { buildBatch, textRecord } from "../support/batches.ts";
import { awaitBrokers, startKafkaNode } from "../support/nodes.ts";

test("zones are Kafka's racks, and the members of HTTP and Kafka groups get the partitions in theirs", async () => {
  await using folder = await makeTemporaryFolder();
  const auth = { isRequired: false, bootstrapToken: null };
  await using first = await startKafkaNode({ ...settingsIn(folder.path, 1), auth, zone: "east" });
  await using second = await startKafkaNode({ ...settingsIn(folder.path, 2), auth, zone: "west" });
  await awaitBrokers(first, 2);
  using client = await first.connect();
  await client.request("CreateTopics", 7, { topics: [{ name: "orders", numPartitions: 6, replicationFactor: 1 }], timeoutMs: 60_000 });
  const { brokers, topics } = await client.request("Metadata", 12, { topics: [{ name: "orders" }] });
  expect(brokers).toMatchObject([{ rack: "east" }, { rack: "west" }]);
  expect((await client.request("DescribeCluster", 0, {})).brokers).toMatchObject([{ rack: "east" }, { rack: "west" }]);
  expect((await ok(null, `${first.http.admin}/admin/nodes`)).nodes).toMatchObject([{ zone: "east" }, { zone: "west" }]);

  const group = new PicoClient({ url: first.http.pico }).group("billing");
  const stopping = new AbortController();
  // The members' ids sort against the order of the nodes, so that dealing in turn would be wrong.
  const members = Object.entries({ b: "east", a: "west" }).map(([clientId, zone]) =>
    Array.fromAsync(group.consume(["/orders"], { clientId, zone, signal: stopping.signal })),
  );
  const ledBy = (nodeId: number) =>
    topics[0]?.partitions.flatMap(({ leaderId, partitionIndex }) => (leaderId === nodeId ? [`/orders?partition=${partitionIndex}`] : []));
  try {
    await eventually("each member has the partitions in its zone", async () => {
      const described = await group.describe().catch(() => null);
      const held = Object.fromEntries(described?.members.map(({ clientId, assignment }) => [clientId, assignment]) ?? []);
      return Bun.deepEquals(held, { b: ledBy(1), a: ledBy(2) });
    });
  } finally {
    stopping.abort();
    await Promise.allSettled(members);
  }

  const { port } = await new ConsumerClient(client, "racks", "orders").find();
  using connection = await (port === first.port ? first : second).connect();
  const [east, west] = [new ConsumerClient(connection, "racks", "orders"), new ConsumerClient(connection, "racks", "orders")];
  await west.enter({ rackId: "west" });
  await east.enter({ rackId: "east" });
  await eventually("each consumer has the partitions in its rack", async () => {
    await settle(east, west);
    const held = [east, west].map(({ partitions }) => partitions.map((partition) => `/orders?partition=${partition}`));
    return Bun.deepEquals(held, [ledBy(1), ledBy(2)]);
  });
}, 120_000);

test("fetched bytes are counted by the consumer's rack", async () => {
  await using node = await startKafkaNode({ zone: "east" });
  using client = await node.connect();
  await client.request("Metadata", 12, { topics: [{ name: "orders" }], allowAutoTopicCreation: true });
  const records = buildBatch([textRecord("hello")]);
  await client.request("Produce", 9, { acks: -1, topicData: [{ name: "orders", partitionData: [{ index: 0, records }] }] });
  const topics = [{ topic: "orders", partitions: [{ partition: 0, fetchOffset: 0, partitionMaxBytes: 1000 }] }];
  for (const rackId of ["east", "east", "east", "west", "west", ""]) await client.request("Fetch", 12, { rackId, topics });
  const metrics = await (await fetch(`${node.http.admin}/metrics`)).text();
  for (const [zone, count] of Object.entries({ same: 3, other: 2, unknown: 1 })) {
    expect(metrics).toContain(`pico_kafka_fetched_bytes_total{zone="${zone}"} ${count * records.length}\n`);
  }
});
