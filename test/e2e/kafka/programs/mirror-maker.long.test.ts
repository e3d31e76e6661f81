/** MirrorMaker 2 from a real Kafka broker, with the settings of the guide. */
import { expect, test } from "bun:test";
import { join } from "node:path";
import { freePort } from "../../../../scripts/free-port.ts";
import { startKafkaBroker } from "../../../api/kafka/support/broker.ts";
import { jarsOf, LOGGER } from "../../../api/kafka/support/jars.ts";
import { runProgram } from "../clients/drivers.ts";
import { configsOf, createTopic, Harness, latestValues, readTopic, setConfigs, type TopicRecord, writeTopic } from "./harness.ts";

const GUIDE = join(import.meta.dir, "../../../../docs/guides/moving-from-kafka.md");
const ARTIFACTS = ["mirror", "runtime"].map((name) => `org.apache.kafka:connect-${name}:4.3.1`);
const CONFIGS = {
  orders: { "retention.ms": "86400000" },
  profiles: { "cleanup.policy": "compact", "delete.retention.ms": "3600000" },
  images: { "max.message.bytes": "8000000" },
};

const numbered = (from: number, count: number) => Array.from({ length: count }, (_, at) => `key${(from + at) % 50}:${from + at}`);

/** MirrorMaker may repeat records after a failure. */
function distinctValues(records: readonly TopicRecord[]) {
  const byPartition = Map.groupBy(records, ({ partition }) => partition);
  return Object.fromEntries(Array.from(byPartition, ([partition, part]) => [partition, [...new Set(part.map(({ payload }) => payload))]]));
}

test("records, configs and group offsets arrive across a kill of the node, and a consumer continues where it stopped", async () => {
  const jars = [await jarsOf("mirror-maker", [...ARTIFACTS, LOGGER])];
  await using kafka = await startKafkaBroker();
  await using harness = await Harness.start();
  for (const [topic, configs] of Object.entries(CONFIGS)) await createTopic(kafka.port, topic, 3, configs);
  await writeTopic(kafka.address, "orders", numbered(0, 5000));
  await writeTopic(kafka.address, "profiles", [...numbered(0, 1000), "key7:"]);
  await writeTopic(kafka.address, "images", [`large:${"x".repeat(5_000_000)}`, "small:x"]);

  const guide = await Bun.file(GUIDE).text();
  const settings = /```properties\n(.*?)```/s.exec(guide)?.[1] ?? "";
  const intervals = ["sync.topic.configs", "refresh.groups", "emit.checkpoints", "sync.group.offsets"];
  const forThisTest = [
    `kafka.bootstrap.servers = ${kafka.address}`,
    `pico.bootstrap.servers = ${harness.address}`,
    // The source has one broker.
    ...["config", "offset", "status"].map((kind) => `kafka.${kind}.storage.replication.factor = 1`),
    ...["offset-syncs", "heartbeats"].map((kind) => `${kind}.topic.replication.factor = 1`),
    // A write of MirrorMaker's position must outlast the node's restart, or it logs an error before it tries again.
    "pico.offset.flush.timeout.ms = 120000",
    // These only save time.
    ...intervals.map((name) => `${name}.interval.seconds = 2`),
  ];
  const path = join(harness.directory, "mm2.properties");
  await Bun.write(path, settings + forThisTest.join("\n"));
  const mirrorMaker = harness.java(jars, "org.apache.kafka.connect.mirror.MirrorMaker", path, "--clusters", "pico");

  const awaitSame = (topic: string, view: (records: TopicRecord[]) => unknown) =>
    harness.until(`${topic} is mirrored`, async () =>
      Bun.deepEquals(view(await readTopic(harness.address, topic)), view(await readTopic(kafka.address, topic))),
    );
  await awaitSame("orders", distinctValues);
  await writeTopic(kafka.address, "orders", numbered(5000, 20_000));
  await harness.crash(() => writeTopic(kafka.address, "orders", numbered(25_000, 5000)));
  await awaitSame("orders", distinctValues);
  await awaitSame("images", distinctValues);
  await harness.awaitCompaction(["profiles"]);
  await awaitSame("profiles", latestValues);
  for (const [topic, configs] of Object.entries(CONFIGS)) expect(await configsOf(harness.port, topic)).toMatchObject(configs);
  await setConfigs(kafka.port, "orders", { "retention.ms": "172800000" });
  await harness.until("the change is mirrored", async () => (await configsOf(harness.port, "orders"))["retention.ms"] === "172800000");

  const consume = (address: string) =>
    runProgram(["kcat", "-b", address, "-G", "billing", "-X", "auto.offset.reset=earliest", "-eq", "orders"]);
  await consume(kafka.address);
  await harness.until("the group has offsets, which are about to be stale", async () => (await harness.lagsOf("billing")).length > 0);
  await writeTopic(kafka.address, "orders", numbered(30_000, 545));
  await consume(kafka.address);
  const check = (/```bash\n(.*?)```/s.exec(guide)?.[1] ?? "")
    // The first bootstrap address is down.
    .replace("kafka.example.com:9092", `127.0.0.1:${await freePort()},${kafka.address}`)
    .replace("pico.example.com:9092", harness.address);
  const isCopied = async (topic: string) => (await runProgram(["bash", "-c", `${check.replaceAll("orders", topic)}true`])) === "copied\n";
  for (const topic of Object.keys(CONFIGS)) await harness.until(`the last records of ${topic} are copied`, () => isCopied(topic));
  await harness.until("the group has no lag", async () => Bun.deepEquals(await harness.lagsOf("billing"), [0, 0, 0]));
  await writeTopic(kafka.address, "orders", ["key:after the switch"]);
  await awaitSame("orders", distinctValues);
  expect(await consume(harness.address)).toBe("after the switch\n");
  expect(mirrorMaker.output).not.toMatch(/ ERROR .*Mirror(Source|Checkpoint)/);

  // Keys in Protobuf have newlines too.
  const writeBinaryKey = () => runProgram(["bash", "-c", `printf '\\nid:value' | kcat -b ${kafka.address} -P -t orders -p 0 -K : -D ';'`]);
  await writeBinaryKey();
  await harness.until("the binary key is copied", () => isCopied("orders"));
  await mirrorMaker.stop("SIGKILL");
  await writeBinaryKey();
  expect([await isCopied("orders"), await isCopied("mistyped"), await isCopied("images")]).toEqual([false, false, true]);

  // The stored position outlives the copy.
  expect((await fetch(`${harness.url}/images`, { method: "DELETE" })).ok).toBe(true);
  expect(await isCopied("images")).toBe(false);
  await createTopic(harness.port, "images", 3);
  expect(await isCopied("images")).toBe(false);
}, 900_000);
