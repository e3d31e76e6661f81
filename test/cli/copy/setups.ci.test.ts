/** `pico copy` with backups, transactions and clusters. The first test runs the commands of the runbook for a deleted topic. */
import { expect, test } from "bun:test";
import { join } from "node:path";
import { Kafka, logLevel, Partitioners, type Producer } from "kafkajs";
import { setupIn } from "../../../src/node/ops/backup/core/setup.ts";
import { startKafkaCluster, startKafkaNode } from "../../api/kafka/support/nodes.ts";
import { RawProducer } from "../../api/kafka/transactions/producer.ts";
import { readBlocks } from "../../docs/recovery/support/blocks.ts";
import type { JsonMessage } from "../../services/queues/queue-requests.ts";
import { eventually } from "../../support/eventually.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";
import { remedyOf, Server } from "./servers.ts";

const TEST_MS_MAX = 180_000;
const PARTITIONS = [0, 1, 2];
const FIRST_TIME_MS = 1_700_000_000_000;

interface Message {
  readonly key: string;
  readonly value: string;
  readonly timestamp: string;
}

/** Numbers its messages, and gives each a time of its own. */
class Writer {
  readonly acknowledged: Message[] = [];
  #count = 0;

  constructor(private readonly producer: Producer) {}

  next(keyOf: (number: number) => string, count: number): Message[] {
    return Array.from({ length: count }, () => {
      const number = this.#count++;
      return { key: keyOf(number), value: `order ${number}`, timestamp: String(FIRST_TIME_MS + number) };
    });
  }

  /** Each key is new, so compaction keeps all of these. */
  async send(count: number): Promise<void> {
    const messages = this.next((number) => `key ${number}`, count);
    await this.producer.send({ topic: "orders", messages });
    this.acknowledged.push(...messages);
  }
}

async function consume(kafka: Kafka, lastValues: ReadonlySet<string>): Promise<Message[]> {
  const consumer = kafka.consumer({ groupId: "billing", maxWaitTimeInMs: 100 });
  const seen: Message[] = [];
  await consumer.subscribe({ topic: "orders", fromBeginning: true });
  await consumer.run({
    eachMessage: async ({ message: { key, value, timestamp } }) => void seen.push({ key: String(key), value: String(value), timestamp }),
  });
  await eventually(async () => lastValues.isSubsetOf(new Set(seen.map(({ value }) => value))));
  await consumer.disconnect();
  return seen;
}

function sorted(messages: readonly Message[]): Message[] {
  return messages.toSorted((left, right) => Number(left.timestamp) - Number(right.timestamp));
}

test(
  "after a topic is deleted under load and created again, the guide gives its group every record that it had not committed",
  async () => {
    await using folder = await makeTemporaryFolder();
    const data = join(folder.path, "data");
    const archive = join(folder.path, "archive");
    await using node = await startKafkaNode({ ...setupIn(data, "picomq"), uploadIntervalMs: 200 });
    const server = new Server(node.http.pico);
    const kafka = new Kafka({ brokers: [node.bootstrap], logLevel: logLevel.NOTHING, retry: { initialRetryTime: 20, retries: 12 } });
    const createPartitioner = Partitioners.DefaultPartitioner;
    const producer = kafka.producer({ createPartitioner });
    const transactional = kafka.producer({ createPartitioner, transactionalId: "shop", idempotent: true, maxInFlightRequests: 1 });
    await Promise.all([producer.connect(), transactional.connect()]);
    const writer = new Writer(producer);
    const readAll = async () => (await Promise.all(PARTITIONS.map((id) => server.records(`/orders?partition=${id}`)))).flat();

    await server.succeed("create", "/orders", "--partitions", "3", "--compact", "--compact-max-lag", "1s");
    await writer.send(30);
    await server.succeed("group", "reset", "billing", "/orders", "--to", "end");
    const committedCount = writer.acknowledged.length;
    const updates = writer.next((number) => `updated ${number % 5}`, 50);
    await producer.send({ topic: "orders", messages: updates });
    writer.acknowledged.push(...updates.slice(-5));
    await eventually(async () => (await readAll()).length === writer.acknowledged.length);
    for (const outcome of ["abort", "commit", "abort"] as const) {
      const transaction = await transactional.transaction();
      const messages = writer.next((number) => `key ${number}`, 9);
      await transaction.send({ topic: "orders", messages });
      await transaction[outcome]();
      if (outcome === "commit") writer.acknowledged.push(...messages);
      await writer.send(6);
    }
    // This transaction is open in the backup, and hides the records after it.
    const unfinished = await transactional.transaction();
    await unfinished.send({ topic: "orders", messages: writer.next((number) => `key ${number}`, 9) });
    await writer.send(12);
    await server.succeed("backup", "--data-dir", data, "--to", archive);
    const backedUp = writer.acknowledged.splice(0).slice(committedCount);
    await unfinished.abort();

    let isLoaded = true;
    const load = (async () => {
      while (isLoaded) await writer.send(1).catch(() => {});
    })();
    await eventually(async () => writer.acknowledged.length >= 5);
    await server.succeed("delete", "/orders");
    const lostCount = writer.acknowledged.length;
    await eventually(async () => writer.acknowledged.length >= lostCount + 20);
    isLoaded = false;
    await load;
    await Promise.all([producer.disconnect(), transactional.disconnect()]);
    const since = (await server.records("/orders")).map(({ key, body, event_time }) => ({
      key: String(key),
      value: String(body),
      timestamp: String(event_time),
    }));
    expect(since).toEqual(expect.arrayContaining(writer.acknowledged.slice(-19)));

    const commandsLabelled = (label: string): string[] =>
      readBlocks("deleted-topic.md")
        .filter((block) => block.label === label)
        .map(({ text }) => text.replaceAll("/mnt/backup/pico", archive).replaceAll("http://127.0.0.1:4437", server.url));
    expect(commandsLabelled("copy-topic-back").flatMap((text) => text.split("\n"))).toContain(`pico copy /orders --from ${archive}`);
    const [remedy = ""] = commandsLabelled("prepend-backup");
    expect((await server.pico(["copy", "/orders", "--from", archive])).errors).toContain("has 1 partition, and the original has 3");
    await server.follow(remedy);

    const expected = [...backedUp, ...since];
    expect(sorted(await consume(kafka, new Set(expected.map(({ value }) => value))))).toEqual(sorted(expected));
    expect(await readAll()).toHaveLength(committedCount + expected.length);
    expect(await server.json("GET", "/_streams/orders")).toMatchObject({ partitions: 3, compact: true });

    // Compaction works on the copy's gaps too.
    await server.append("/orders", "updated 0=again");
    await eventually(async () => (await readAll()).filter(({ key }) => key === "updated 0").length === 1);
    expect(await readAll()).toHaveLength(committedCount + expected.length);
  },
  TEST_MS_MAX,
);

function untilTrimmed(server: Server): Promise<void> {
  return eventually(async () => (await fetch(`${server.url}/mail`, { method: "HEAD" })).headers.get("pico-start-seq") !== "0");
}

test(
  "the command that a refusal prints runs the jobs of a purged queue again, once",
  async () => {
    await using folder = await makeTemporaryFolder();
    const [data, archive] = [join(folder.path, "data"), join(folder.path, "archive")];
    await using node = await startKafkaNode(setupIn(data, "picomq"));
    const server = new Server(node.http.pico);
    await server.succeed("queue", "create", "mail");
    await server.append("/mail", "one", "two");
    await server.succeed("backup", "--data-dir", data, "--to", archive);
    await server.json("POST", "/_sys/queues/mail/purge");
    await untilTrimmed(server);
    const remedy = remedyOf(await server.pico(["copy", "/mail", "--from", archive]), "To run its records again");
    await server.follow(remedy);
    await server.follow(remedy);
    expect(await server.json("POST", "/_sys/queues/mail/receive", { max: 9 })).toMatchObject({
      messages: [{ body: "one" }, { body: "two" }],
    });
  },
  TEST_MS_MAX,
);

test.each([
  { accident: "a purge", trims: true, trimmedBelow: null, restored: ["monday", "tuesday", "plain"] },
  { accident: "a trim of one job", trims: true, trimmedBelow: 1, restored: ["monday", "tuesday", "plain"] },
  { accident: "a purge that leaves the source alone", trims: false, trimmedBelow: null, restored: [] },
])(
  "after $accident, --append brings back the records that the source has lost, and no others",
  async ({ trims, trimmedBelow, restored }) => {
    await using folder = await makeTemporaryFolder();
    const [data, archive] = [join(folder.path, "data"), join(folder.path, "archive")];
    await using node = await startKafkaNode(setupIn(data, "picomq"));
    const server = new Server(node.http.pico);
    await server.json("PUT", "/_sys/queues/mail", { deduplicationMs: 0, trim: trims });
    await server.json("POST", "/_sys/queues/mail/messages", { body: "monday", id: "digest" });
    await server.json("POST", "/_sys/queues/mail/messages", { body: "tuesday", id: "digest" });
    await server.json("POST", "/_sys/queues/mail/messages", { body: "plain" });
    await server.succeed("backup", "--data-dir", data, "--to", archive);
    if (trimmedBelow === null) await server.json("POST", "/_sys/queues/mail/purge");
    else await server.succeed("trim", "/mail", "--seq", String(trimmedBelow), "--force");
    if (trims) await untilTrimmed(server);

    const { exitCode, errors } = await server.pico(["copy", "/mail", "--from", archive, "--append"]);
    expect([exitCode, errors.includes("would store them twice")]).toEqual(trims ? [0, false] : [1, true]);
    const { messages } = (await server.json("POST", "/_sys/queues/mail/receive", { max: 9 })) as { messages: JsonMessage[] };
    expect(messages.map(({ body }) => body).sort()).toEqual(restored.toSorted());
    // With the time of its first send, a job does not repeat one that has ended with its id since.
    const monday = messages.find(({ body }) => body === "monday");
    if (trims) expect(monday.headers.at(-1).name).toBe("pico-created-at");
  },
  TEST_MS_MAX,
);

test(
  "after --append from a backup that was made too late, an earlier one still brings the purged jobs back",
  async () => {
    await using folder = await makeTemporaryFolder();
    const [data, before, after] = [join(folder.path, "data"), join(folder.path, "before"), join(folder.path, "after")];
    await using node = await startKafkaNode(setupIn(data, "picomq"));
    const server = new Server(node.http.pico);
    const discardBelow = (offset: number) => server.succeed("trim", "/mail", "--seq", String(offset), "--force");
    await server.succeed("queue", "create", "mail");
    await server.append("/mail", "one", "two");
    await server.succeed("backup", "--data-dir", data, "--to", before);
    await discardBelow(2);
    await server.append("/mail", "later");
    await server.succeed("backup", "--data-dir", data, "--to", after);
    await discardBelow(3);
    for (const archive of [after, before]) await server.succeed("copy", "/mail", "--from", archive, "--append");
    expect(await server.json("POST", "/_sys/queues/mail/receive", { max: 9 })).toMatchObject({
      messages: [{ body: "later" }, { body: "one" }, { body: "two" }],
    });
  },
  TEST_MS_MAX,
);

test(
  "a copy from a server fails while an open transaction hides records, and completes once it has ended",
  async () => {
    await using node = await startKafkaNode();
    const server = new Server(node.http.pico);
    await server.succeed("create", "/orders");
    const producer = new RawProducer(await node.connect(), 2);
    await producer.init();
    await server.append("/orders", "before");
    await producer.send("undecided");
    await server.append("/orders", "hidden");
    const words = ["copy", "/orders", "--from", server.url, "--as", "/saved"];
    expect(await server.pico(words)).toMatchObject({
      exitCode: 1,
      errors: expect.stringContaining("hides the records of /orders from offset 1"),
    });
    await producer.end("abort");
    await eventually(async () => (await server.extent("/orders"))[1] === 3);
    await server.succeed(...words);
    expect(await server.records("/saved")).toEqual(await server.records("/orders"));
  },
  TEST_MS_MAX,
);

test(
  "a copy reaches partitions and segments on other nodes",
  async () => {
    await using cluster = await startKafkaCluster({ slots: 1 });
    const first = new Server(cluster.first.http.pico);
    const second = new Server(cluster.second.http.pico);
    await first.succeed("create", "/orders", "--partitions", "4");
    await first.succeed("create", "/elastic", "--segments", "4..4");
    await first.append("/orders", ...Array.from({ length: 40 }, (_, at) => `key ${at}=${at}`));
    await first.payloads.store("/orders", "a film");
    await second.succeed("copy", "/orders", "--from", first.url, "--as", "/kept");
    await second.succeed("copy", "/orders", "--from", first.url, "--as", "/elastic", "--append");
    const contentOf = async (name: string) => (await first.records(name)).map(({ body, payload }) => (payload ? "payload" : body)).sort();
    for (const name of ["/kept", "/elastic"]) {
      const { segments } = (await first.json("GET", `/_sys/topics${name}`)) as { segments: { owner: number }[] };
      expect(new Set(segments.map(({ owner }) => owner)).size).toBe(2);
      expect(await contentOf(name)).toEqual(await contentOf("/orders"));
    }
  },
  TEST_MS_MAX,
);
