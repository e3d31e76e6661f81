/** `kafka-transactions.sh` against `dist/pico`. Needs Java and Maven. */
import { expect, test } from "bun:test";
import { runKafkaTool } from "../../../api/kafka/support/java.ts";
import { RawKafkaClient } from "../../../api/kafka/support/raw-client.ts";
import { RawProducer, readSettled, TOPIC } from "../../../api/kafka/transactions/producer.ts";
import { createTopic } from "../programs/harness.ts";
import { startKafkaServer } from "../server.ts";

test("the tool lists, describes and aborts an open transaction", async () => {
  await using server = await startKafkaServer();
  await createTopic(server.port, TOPIC, 2);
  using client = await RawKafkaClient.connect(server.port);
  const producer = new RawProducer(client, 2, "billing");
  await producer.init(600_000);
  for (const partition of [0, 1]) await producer.send("a", partition);
  const run = async (line: string) => {
    const { exitCode, stdout, stderr } = await runKafkaTool("TransactionsCommand", server.address, line.split(" "));
    expect(exitCode, stderr).toBe(0);
    return stdout;
  };
  expect(await run("list")).toMatch(new RegExp(`billing\\s+\\d+\\s+${producer.producerId}\\s+Ongoing`));
  expect(await run("describe --transactional-id billing")).toMatch(/Ongoing\s+600000.*orders-[01],orders-[01]/);
  expect(await run(`describe-producers --topic ${TOPIC} --partition 0`)).toContain(String(producer.producerId));
  await run(`abort --topic ${TOPIC} --partition 0 --start-offset 0`);
  for (const partition of [0, 1]) expect(await readSettled(client, partition)).toEqual([]);
}, 300_000);
