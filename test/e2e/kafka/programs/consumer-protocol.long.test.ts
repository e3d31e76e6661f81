/** VerifiableConsumer and confluent-kafka share a group, and change its protocol while they run. A real broker is the control. */
import { expect, test } from "bun:test";
import { join } from "node:path";
import { startKafkaBroker } from "../../../api/kafka/support/broker.ts";
import { runKafkaTool } from "../../../api/kafka/support/java.ts";
import { KAFKA_ON_ANY_PORT, startKafkaNode } from "../../../api/kafka/support/nodes.ts";
import { RawKafkaClient } from "../../../api/kafka/support/raw-client.ts";
import { eventually } from "../../../support/eventually.ts";
import { makeTemporaryFolder } from "../../../support/temporary-folder.ts";
import { Clients, GROUP, SESSION_MS, TOPIC } from "../../cluster/kafka/clients.ts";
import { History } from "../../cluster/kafka/history.ts";

const PARTITIONS = 6;
const properties = { "group.consumer.session.timeout.ms": SESSION_MS, "group.consumer.min.session.timeout.ms": SESSION_MS };
const SERVERS = {
  PicoMQ: () => startKafkaNode({ kafka: { ...KAFKA_ON_ANY_PORT, sessionTimeoutMs: SESSION_MS } }),
  Kafka: () => startKafkaBroker({ properties }),
};

for (const [name, start] of Object.entries(SERVERS)) {
  test(`on ${name}, consumers roll to the consumer protocol, survive a kill, and roll back`, async () => {
    await using server = await start();
    await using folder = await makeTemporaryFolder();
    using admin = await RawKafkaClient.connect(server.port);
    await admin.request("CreateTopics", 7, {
      topics: [{ name: TOPIC, numPartitions: PARTITIONS, replicationFactor: 1 }],
      timeoutMs: 60_000,
    });
    const address = `127.0.0.1:${server.port}`;
    const history = new History(PARTITIONS);
    await using clients = new Clients([address], history, "classic");
    const untilWithoutProblems = async (what: string, holds: () => boolean) => {
      await eventually(what, async () => holds() || history.problems.length > 0, 180_000);
      expect(history.problems).toEqual([]);
    };
    const untilAllProgress = (sinceMs = Date.now()) =>
      untilWithoutProblems("every client progresses", () =>
        clients.names.every((client) => (history.progressMs.get(client) ?? 0) > sinceMs),
      );
    const rollTo = async (protocol: Clients["protocol"]) => {
      clients.protocol = protocol;
      await clients.addConsumer();
      await clients.addConsumer();
      // Long enough for a client that would give up on waiting to do so.
      await Bun.sleep(2 * SESSION_MS);
      await clients.stopConsumers(2);
      await untilAllProgress();
    };

    await clients.start(join(folder.path, "producer.properties"));
    await untilAllProgress();
    await rollTo("consumer");
    const describe = ["--describe", "--group", GROUP, "--state", "--timeout", "100000"];
    const { stdout } = await runKafkaTool("consumer.group.ConsumerGroupCommand", address, describe);
    expect(stdout).toMatch(/uniform +(Stable|Assigning|Reconciling) +2/);
    for (const signal of ["SIGKILL", "SIGTERM"] as const) {
      await clients.replaceConsumer(signal);
      await untilAllProgress();
    }
    await rollTo("classic");
    await clients.stopProducers();
    await untilWithoutProblems("the group catches up", () => history.partitions.every(({ committed, tail }) => committed >= tail));
    await clients.stopConsumers();
    for (const partition of history.partitions) {
      const log = partition.acknowledged.toSorted((left, right) => left.offset - right.offset);
      expect([...partition.checkDeliveries(log), ...partition.checkHolders()]).toEqual([]);
    }
  }, 900_000);
}
