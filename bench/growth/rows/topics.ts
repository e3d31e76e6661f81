/** The rows of a topic's partitions, producers and readers. */
import { randomBytes, randomUUID } from "node:crypto";
import { Kafka, logLevel, Partitioners, type Producer } from "kafkajs";
import { WAIT_MS_MAX } from "../node.ts";
import type { Row } from "../row.ts";
import type { Trial } from "../trial.ts";
import { createTopic, Deliveries, inBatches, inTurn, keyedRecord, range, TOPIC } from "../work.ts";

export const BACKLOG_RECORDS = 20_000;

export const TOPIC_ROWS: readonly Row[] = [
  {
    name: "partitions: cold read",
    unit: "record of 1,000 B",
    size: 10,
    async run(trial, partitions) {
      await createColdBacklog(trial, partitions, BACKLOG_RECORDS);
      // These are the pages that `topic.records()` reads.
      await trial.measure(() => readBacklog(trial.client.topic(TOPIC).follow({ live: "off" }), BACKLOG_RECORDS));
    },
    check: { size: 300, limits: { fetchedBytes: 1500, gets: 0.05, commands: 0.03 } },
  },
  {
    name: "partitions: cold group",
    unit: "record of 1,000 B",
    size: 10,
    async run(trial, partitions) {
      // A group reads each partition by itself, so it can only fetch too much if a partition has several blocks.
      const records = Math.max(BACKLOG_RECORDS, 200 * partitions);
      await createColdBacklog(trial, partitions, records);
      const group = trial.client.group("billing");
      await trial.measure(() => readBacklog(group.consume([TOPIC], { live: "off", sessionTimeoutMs: WAIT_MS_MAX }), records));
    },
    // The order of concurrent reads decides which blocks are evicted and fetched again, so the pages have the tighter limit.
    check: { size: 100, limits: { pages: 0.015, fetchedBytes: 2500, gets: 0.05, commands: 0.01 } },
  },
  {
    name: "partitions: live reader",
    unit: "delivery",
    size: 10,
    measuresIdle: true,
    run: (trial, partitions) => measureLiveReaders(trial, { partitions, readers: 1, records: 50, live: "long-poll" }),
  },
  {
    name: "segments",
    unit: "record from our producer",
    size: 1,
    async run(trial, segments) {
      const topic = trial.client.topic(TOPIC);
      await topic.create({ segments });
      const producer = topic.producer({ id: "web" });
      const sendBurst = () => Promise.all(range(200).map((key) => producer.append(keyedRecord(key))));
      await sendBurst();
      await trial.measure(async () => 200 * (await inTurn(25, sendBurst)));
      await producer.close();
    },
    check: { size: 16, limits: { requests: 0.015, writtenBytes: 200, walBytes: 200 } },
  },
  {
    name: "producers: HTTP",
    unit: "record of 100 B",
    size: 10,
    flags: ["--memory-limit=256MiB"],
    async run(trial, producers) {
      const topic = await createTopic(trial, 200);
      const records = () => range(400).map((key) => keyedRecord(key));
      const send = (id: string, seq: number) => topic.append(records(), { producer: { id, epoch: 1, seq }, partitions: 200 });
      await inTurn(producers - 1, () => send(randomUUID(), 0));
      await trial.node.restart();
      await trial.measure(async () => 400 * (await inTurn(25, (seq) => send("busy", seq))));
    },
    check: { size: 100, flags: ["--wal-upload-threshold=786432"], limits: { writtenBytes: 300, walBytes: 300 } },
  },
  {
    name: "producers: Kafka",
    unit: "record of 1,000 B",
    size: 3,
    flags: ["--memory-limit=256MiB"],
    async run(trial, producers) {
      await createTopic(trial, 1000);
      await inTurn(producers - 1, () => produceWithKafka(trial, { partitions: 1000, rounds: 1, bodyBytes: 1 }));
      await trial.node.restart();
      await trial.measure(() => produceWithKafka(trial, { partitions: 1000, rounds: 20, bodyBytes: 1000 }));
    },
  },
  {
    name: "live readers: topic, SSE",
    unit: "delivery",
    size: 10,
    measuresIdle: true,
    run: (trial, readers) => measureLiveReaders(trial, { partitions: 256, readers, records: 10, live: "sse" }),
    check: { size: 60, flags: ["--memory-limit=256MiB"], limits: { pages: 0.4, gets: 0 }, limitsAboveIdle: { requests: 0.5 } },
  },
  {
    name: "live readers: topic, long polls",
    unit: "delivery",
    size: 10,
    run: (trial, readers) => measureLiveReaders(trial, { partitions: 256, readers, records: 5, live: "long-poll" }),
  },
];

/** The node restarts with so little memory that the backlog outgrows its cache. */
export async function createColdBacklog(trial: Trial, partitions: number, records: number): Promise<void> {
  const topic = await createTopic(trial, partitions);
  await inBatches(records, (keys) => topic.append(keys.map((key) => keyedRecord(key, 1000))));
  await trial.node.restart(["--memory-limit=256MiB"]);
}

async function readBacklog(pages: AsyncIterable<{ readonly records: readonly unknown[] }>, expected: number): Promise<number> {
  let count = 0;
  for await (const { records } of pages) count += records.length;
  if (count !== expected) throw new Error(`read ${count} records instead of ${expected}`);
  return count;
}

interface KafkaLoad {
  readonly partitions: number;
  readonly rounds: number;
  readonly bodyBytes: number;
}

/** In each round, a new idempotent producer sends one record to every partition. */
async function produceWithKafka({ node }: Trial, { partitions, rounds, bodyBytes }: KafkaLoad): Promise<number> {
  const timeouts = { connectionTimeout: WAIT_MS_MAX, enforceRequestTimeout: false };
  const kafka = new Kafka({ brokers: [node.kafkaAddress], logLevel: logLevel.NOTHING, ...timeouts });
  const producer: Producer = kafka.producer({
    idempotent: true,
    createPartitioner: Partitioners.DefaultPartitioner,
    retry: { retries: 8 },
  });
  const messages = () => range(partitions).map((partition) => ({ partition, value: randomBytes(bodyBytes) }));
  await producer.connect();
  try {
    return partitions * (await inTurn(rounds, () => producer.send({ topic: TOPIC.slice(1), messages: messages() })));
  } finally {
    await producer.disconnect();
  }
}

interface LiveLoad {
  readonly partitions: number;
  readonly readers: number;
  readonly records: number;
  readonly live: "sse" | "long-poll";
}

async function measureLiveReaders(trial: Trial, { partitions, readers, records, live }: LiveLoad): Promise<void> {
  const topic = await createTopic(trial, partitions);
  const deliveries = new Deliveries(trial);
  const follow = async (signal: AbortSignal): Promise<void> => {
    for await (const _record of topic.records({ live, signal })) deliveries.add();
  };
  await topic.append(keyedRecord(0));
  // The readers arrive one after another, and each gets that first record.
  await deliveries.inRounds(readers, 1, async () => trial.inBackground(follow));
  await trial.measure(() => deliveries.inRounds(records, readers, (key) => topic.append(keyedRecord(key))));
}
