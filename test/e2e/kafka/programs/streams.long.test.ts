/** A Kafka Streams application with a repartition topic, a key-value store and a window store. */
import { expect, test } from "bun:test";
import { join } from "node:path";
import { produceAll, produceBody } from "../../../api/kafka/data/requests.ts";
import { buildBatch, textRecord } from "../../../api/kafka/support/batches.ts";
import { jarsOf, KAFKA_VERSION, LOGGER } from "../../../api/kafka/support/jars.ts";
import { RawKafkaClient } from "../../../api/kafka/support/raw-client.ts";
import { configsOf, createTopic, Harness, latestValues, readTopic } from "./harness.ts";

const PARTITIONS = 3;
const MINUTE_MS = 60_000;
const CHANGELOGS = ["counts-total-changelog", "counts-window-changelog"] as const;

test("counts stay exact across a kill of the node, and after the stores are restored from compacted changelogs", async () => {
  const jars = [await jarsOf("streams", [`org.apache.kafka:kafka-streams:${KAFKA_VERSION}`, LOGGER])];
  await using harness = await Harness.start();
  for (const topic of ["words", "totals", "windows"]) await createTopic(harness.port, topic, PARTITIONS);
  const start = (state: string) =>
    harness.java(jars, join(import.meta.dir, "Counts.java"), harness.address, join(harness.directory, state));

  const firstWindowMs = (Math.floor(Date.now() / MINUTE_MS) - 10) * MINUTE_MS;
  const expected: Record<"totals" | "windows", Record<string, string>> = { totals: {}, windows: {} };
  const count = (counts: Record<string, string>, key: string) => {
    counts[key] = String(Number(counts[key] ?? 0) + 1);
  };
  const write = async () => {
    using client = await RawKafkaClient.connect(harness.port);
    for (let batch = 0; batch < 30; batch++) {
      const createTimeMs = firstWindowMs + (batch % 5) * MINUTE_MS;
      const words = Array.from({ length: 500 }, (_, at) => `word${(at * (batch + 1)) % 97}`);
      const records = words.map((word) => textRecord(word));
      const timestampsMs = words.map(() => createTimeMs);
      expect(await produceAll(client, produceBody("words", buildBatch(records, { timestampsMs }), batch % PARTITIONS))).toEqual([
        expect.any(Number),
      ]);
      for (const word of words) {
        count(expected.totals, word);
        count(expected.windows, `${word}@${createTimeMs}`);
      }
    }
  };
  const awaitCounts = async (when: string) => {
    for (const [topic, counts] of Object.entries(expected)) {
      await harness.until(`${topic} is right ${when}`, async () =>
        Bun.deepEquals(latestValues(await readTopic(harness.address, topic)), counts),
      );
    }
  };

  const application = start("first");
  await write();
  await awaitCounts("at first");
  await write();
  await harness.crash();
  await write();
  await awaitCounts("after the kill");
  await application.stop("SIGTERM");
  expect(await configsOf(harness.port, CHANGELOGS[1])).toMatchObject({ "cleanup.policy": "compact,delete" });

  await harness.awaitCompaction(CHANGELOGS);
  await harness.crash();
  const successor = start("second");
  await write();
  await awaitCounts("with restored stores");
  for (const store of ["total", "window"]) expect(successor.output).toMatch(new RegExp(`restored [1-9]\\d* records of ${store}`));
}, 900_000);
