/** MirrorMaker 2 from a real Kafka broker, with the settings of examples/mirror-maker and no others. */
import { expect, test } from "bun:test";
import { join } from "node:path";
import { freePort } from "../../../../scripts/free-port.ts";
import { startKafkaBroker } from "../../../api/kafka/support/broker.ts";
import { jarsOf, LOGGER } from "../../../api/kafka/support/jars.ts";
import { readShipped } from "../../../deploy/deploy-files.ts";
import { runProgram } from "../clients/drivers.ts";
import { configsOf, createTopic, Harness, latestValues, readTopic, setConfigs, type TopicRecord, writeTopic } from "./harness.ts";

const ARTIFACTS = ["mirror", "runtime"].map((name) => `org.apache.kafka:connect-${name}:4.3.1`);
/** The second is the group of a sink connector. */
const GROUPS = ["billing", "connect-archive"];
/** Connect logs these if a task or connector takes 5 s to stop, as when a new group restarts a task or the node is slow to return. */
const SLOW_STOP = /Graceful stop of task \S+ failed|Connector '\S+' failed to properly shut down/;
/** A task that is being restarted may use its admin client after it has closed it. Such a call never reaches the node. */
const CLOSED_CLIENT = "Cannot accept new calls when AdminClient is closing";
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

test("records, configs and group offsets arrive across a kill of the node, and groups continue where they stopped", async () => {
  const jars = [await jarsOf("mirror-maker", [...ARTIFACTS, LOGGER])];
  await using kafka = await startKafkaBroker();
  await using harness = await Harness.start();
  for (const [topic, configs] of Object.entries(CONFIGS)) await createTopic(kafka.port, topic, 3, configs);
  await writeTopic(kafka.address, "orders", numbered(0, 5000));
  await writeTopic(kafka.address, "profiles", [...numbered(0, 1000), "key7:"]);
  await writeTopic(kafka.address, "images", [`large:${"x".repeat(5_000_000)}`, "small:x"]);

  const settings = readShipped("examples/mirror-maker/mm2.properties")
    .replace("kafka.example.com:9092", kafka.address)
    .replace("pico.example.com:9092", harness.address);
  const path = join(harness.directory, "mm2.properties");
  await Bun.write(path, settings);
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

  const consume = (address: string, group: string) =>
    runProgram(["kcat", "-b", address, "-G", group, "-X", "auto.offset.reset=earliest", "-eq", "orders"]);
  for (const group of GROUPS) {
    await consume(kafka.address, group);
    await harness.until(`${group} has offsets, which are about to be stale`, async () => (await harness.lagsOf(group)).length > 0);
  }
  await writeTopic(kafka.address, "orders", numbered(30_000, 545));
  for (const group of GROUPS) await consume(kafka.address, group);
  const check = readShipped("examples/mirror-maker/copied.sh")
    // The first bootstrap address is down.
    .replace("kafka.example.com:9092", `127.0.0.1:${await freePort()},${kafka.address}`)
    .replace("pico.example.com:9092", harness.address);
  const isCopied = async (topic: string) => (await runProgram(["bash", "-c", `${check}true`, "copied.sh", topic])) === "copied\n";
  for (const topic of Object.keys(CONFIGS)) await harness.until(`the last records of ${topic} are copied`, () => isCopied(topic));
  for (const group of GROUPS)
    await harness.until(`${group} has no lag`, async () => Bun.deepEquals(await harness.lagsOf(group), [0, 0, 0]));
  await writeTopic(kafka.address, "orders", ["key:after the switch"]);
  await awaitSame("orders", distinctValues);
  for (const group of GROUPS) expect(await consume(harness.address, group)).toBe("after the switch\n");
  const errors = mirrorMaker.output.match(/ ERROR .*Mirror(Source|Checkpoint).*(\n\S+Exception.*)?/g) ?? [];
  expect(errors.filter((line) => !SLOW_STOP.test(line) && !line.includes(CLOSED_CLIENT))).toEqual([]);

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
