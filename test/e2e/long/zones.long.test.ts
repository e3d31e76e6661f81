/** Real nodes in three zones, with real Kafka clients. */
import { expect, test } from "bun:test";
import { join } from "node:path";
import { runZoneLoad } from "../../../bench/cluster/zone-load.ts";
import { createTopic } from "../../../bench/kafka/brokers.ts";
import { freePort } from "../../../scripts/free-port.ts";
import { RawKafkaClient } from "../../api/kafka/support/raw-client.ts";
import { readShipped } from "../../deploy/deploy-files.ts";
import { eventually } from "../../support/eventually.ts";
import { describeOnPostgres } from "../../support/postgres.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";
import { PostgresCluster } from "../cluster/postgres-cluster.ts";
import { installPythonDriver } from "../interop/clients/install.ts";
import { runProgram } from "../kafka/clients/drivers.ts";

const TEST_MS = 600_000;
const TOPICS = ["a", "b", "c", "d"];

describeOnPostgres("three zones", (server) => {
  /** `port` is the Kafka port of node 2. */
  async function start(directory: string, port: number, zoneFlagsOf: (nodeId: number) => readonly string[]): Promise<PostgresCluster> {
    const cluster = await PostgresCluster.start({
      metadata: server().url(await server().makeDatabase()),
      storage: `1@file://${directory}`,
      flagsOf: (nodeId) => [
        "--wal",
        "meta?allowUnsafe=true",
        "--kafka-listen",
        `127.0.0.1:${nodeId === 2 ? port : 0}`,
        ...zoneFlagsOf(nodeId),
      ],
    });
    for (const topic of TOPICS) await createTopic({ id: "pico", port }, topic, 12);
    return cluster;
  }

  /** Waits until every topic has these numbers of leaders on nodes 1, 2 and 3. */
  async function reach(port: number, ...counts: readonly number[]): Promise<void> {
    using client = await RawKafkaClient.connect(port);
    const startedMs = performance.now();
    const isReached = async (): Promise<boolean> => {
      await Bun.sleep(250);
      const { topics } = await client.request("Metadata", 12, { topics: TOPICS.map((name) => ({ name })) });
      return topics.every(({ partitions }) =>
        counts.every((count, at) => partitions.filter(({ leaderId }) => leaderId === at + 1).length === count),
      );
    };
    await eventually(`the topics stand at ${counts.join("/")}`, isReached, 180_000);
    console.log(`${counts.join("/")} after ${Math.round((performance.now() - startedMs) / 1000)} s`);
  }

  test(
    "after a kill and a return, Java and librdkafka read nothing across zones",
    async () => {
      await using folder = await makeTemporaryFolder();
      const port = await freePort();
      await using cluster = await start(folder.path, port, (nodeId) => ["--zone", `zone-${nodeId}`]);
      await reach(port, 4, 4, 4);
      await cluster.node(1).process.kill();
      await reach(port, 0, 6, 6);
      await cluster.spawn(1).ready();
      await reach(port, 4, 4, 4);

      const { produced, consumed } = await runZoneLoad({ port, topic: "a", rate: 100, seconds: 5 });
      expect([produced[1], consumed[1], consumed[0] > 0]).toEqual([0, 0, true]);
      const [python = ""] = await installPythonDriver(join(import.meta.dir, "../kafka/clients/python"), "kafka-python");
      const leaders = await runProgram([python, join(import.meta.dir, "zone_consumers.py"), `127.0.0.1:${port}`, ...TOPICS]);
      expect(JSON.parse(leaders)).toEqual([[1], [2], [3]]);
    },
    TEST_MS,
  );

  test(
    "the guide's standbys share the partitions while the active zone is down, and give them back",
    async () => {
      await using folder = await makeTemporaryFolder();
      const port = await freePort();
      const documented = readShipped("docs/operate/cluster.md").match(/(?<=^pico serve --node-id \d )--zone .*/gm) ?? [];
      await using cluster = await start(folder.path, port, (nodeId) => documented[nodeId - 1]?.split(" ") ?? []);
      await reach(port, 12, 0, 0);
      await cluster.node(1).process.kill();
      await reach(port, 0, 6, 6);
      await cluster.spawn(1).ready();
      await reach(port, 12, 0, 0);
    },
    TEST_MS,
  );
});
