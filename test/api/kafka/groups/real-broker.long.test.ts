/** Shows that the cases for our group coordinator are what Apache Kafka answers. */
import { afterAll, beforeAll, setDefaultTimeout } from "bun:test";
import { eventually } from "../../../support/eventually.ts";
import { type KafkaBroker, startKafkaBroker } from "../support/broker.ts";
import { RawKafkaClient } from "../support/raw-client.ts";
import { defineGroupCases, TOPIC } from "./cases.ts";
import { GroupClient } from "./group-client.ts";

setDefaultTimeout(300_000);

let broker: KafkaBroker;

beforeAll(async () => {
  broker = await startKafkaBroker();
  using client = await RawKafkaClient.connect(broker.port);
  await client.request("CreateTopics", 7, { topics: [{ name: TOPIC, numPartitions: 2, replicationFactor: 1 }], timeoutMs: 60_000 });
  const probe = new GroupClient(client, "probe", TOPIC);
  await eventually(
    "the coordinator has loaded",
    async () => (await probe.find()).error === "NONE" && (await probe.commit({ 0: 0 })) === "NONE",
    120_000,
  );
});
afterAll(() => broker[Symbol.asyncDispose]());

defineGroupCases(() => RawKafkaClient.connect(broker.port));
