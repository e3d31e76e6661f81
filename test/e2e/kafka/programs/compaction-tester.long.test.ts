/** Kafka's own check of compaction. `PICO_TEST_SCALE` multiplies its number of records. */
import { expect, test } from "bun:test";
import { listOffset } from "../../../api/kafka/data/requests.ts";
import { kafkaJars } from "../../../api/kafka/support/jars.ts";
import { RawKafkaClient } from "../../../api/kafka/support/raw-client.ts";
import { Harness } from "./harness.ts";

const MESSAGES = 30_000 * Number(process.env.PICO_TEST_SCALE ?? 1);

test("LogCompactionTester finds the last value of every key, after kills during its writes and after compaction", async () => {
  const jars = [await kafkaJars()];
  await using harness = await Harness.start();
  const args = `--bootstrap-server ${harness.address} --messages ${MESSAGES} --topics 2 --percent-deletes 10 --sleep 5`;
  const tester = harness.java(jars, "org.apache.kafka.tools.LogCompactionTester", ...args.split(" "), "--compression-type", "lz4");

  let topics: string[] = [];
  await harness.until(
    "the tester writes",
    async () => {
      using client = await RawKafkaClient.connect(harness.port);
      topics = (await client.request("Metadata", 12, { topics: null })).topics.map(({ name }) => name ?? "");
      return topics.length === 2 && Number((await listOffset(client, topics[0] ?? "", -1))[0]) > 0;
    },
    10,
  );
  // The tester sleeps for a fixed time before it reads, which may be too short on a busy machine, so it is paused then.
  const sleeps = harness.until("the tester sleeps", () => tester.output.includes("Sleeping for"), 10);
  await Promise.all([harness.crash(), sleeps.then(() => tester.child.kill("SIGSTOP"))]);
  await harness.awaitCompaction(topics);
  await harness.crash();
  tester.child.kill("SIGCONT");

  const exitCode = await tester.child.exited;
  expect(tester.output).toMatch(/Validated [1-9]\d* values, 0 mismatches/);
  expect(Number(/(\d+) rows of data consumed/.exec(tester.output)?.[1])).toBeLessThan(2 * MESSAGES);
  expect(exitCode).toBe(0);
}, 900_000);
