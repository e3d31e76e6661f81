/** Kafka Connect in distributed mode with `exactly.once.source.support`, and Kafka's own connector for files. */
import { expect, test } from "bun:test";
import { appendFile, cp } from "node:fs/promises";
import { join } from "node:path";
import { freePort } from "../../../../scripts/free-port.ts";
import { jarsOf, kafkaJars, LOGGER } from "../../../api/kafka/support/jars.ts";
import { Harness, readTopic } from "./harness.ts";

const TOPIC = "lines";
const LINES_PER_ROUND = 20_000;

test("each line of a file arrives once, across kills of the node and of the worker", async () => {
  const jars = [await kafkaJars(), await jarsOf("logger", [LOGGER])];
  const plugin = await jarsOf("connect-file", ["org.apache.kafka:connect-file:4.3.1"]);
  await using harness = await Harness.start();
  const file = join(harness.directory, "input.txt");
  const lines: string[] = [];
  const write = () => {
    const added = Array.from({ length: LINES_PER_ROUND }, (_, at) => `line ${lines.length + at}`);
    lines.push(...added);
    return appendFile(file, `${added.join("\n")}\n`);
  };
  const read = async () => (await readTopic(harness.address, TOPIC)).map(({ payload }) => payload);
  const awaitAll = (when: string) => harness.until(`the last line arrives ${when}`, async () => (await read()).at(-1) === lines.at(-1));
  /** Returns while the worker is in the midst of new lines. */
  const keepBusy = async () => {
    for (let round = 0; round < 3; round++) await write().then(() => Bun.sleep(500));
  };

  const url = `http://127.0.0.1:${await freePort()}`;
  await cp(plugin, join(harness.directory, "plugins/file"), { recursive: true });
  const properties = await harness.writeProperties("worker.properties", {
    "bootstrap.servers": harness.address,
    "group.id": "connect",
    "exactly.once.source.support": "enabled",
    listeners: url,
    "plugin.path": join(harness.directory, "plugins"),
    ...Object.fromEntries(["key", "value"].map((part) => [`${part}.converter`, "org.apache.kafka.connect.storage.StringConverter"])),
    ...Object.fromEntries(["config", "offset", "status"].map((kind) => [`${kind}.storage.topic`, `connect-${kind}`])),
    // These two only save time.
    "plugin.discovery": "service_load",
    "scheduled.rebalance.max.delay.ms": 0,
  });
  const startWorker = () => harness.java(jars, "org.apache.kafka.connect.cli.ConnectDistributed", properties);
  const worker = startWorker();
  await write();
  const body = JSON.stringify({ "connector.class": "FileStreamSource", "exactly.once.support": "required", file, topic: TOPIC });
  const request = { method: "PUT", headers: { "content-type": "application/json" }, body };
  await harness.until("the connector is created", async () => (await fetch(`${url}/connectors/lines/config`, request)).ok);
  await awaitAll("at first");

  await keepBusy();
  await harness.crash();
  await awaitAll("after the kill of the node");
  await keepBusy();
  await worker.stop("SIGKILL");
  startWorker();
  await write();
  await awaitAll("from the new worker");
  expect(await read()).toEqual(lines);
  expect(await (await fetch(`${url}/connectors/lines/status`)).json()).toMatchObject({ tasks: [{ state: "RUNNING" }] });
}, 900_000);
