/** `--no-kafka-decompress`. The default for each kind of consumer is tested in `../data/wrapped.ci.test.ts`. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import { CompressionCodecs, CompressionTypes, Kafka, logLevel } from "kafkajs";
import { ATTRIBUTES_AT } from "../../../../src/engine/kafka-batch/batch-format.ts";
import { COMPRESSIONS, type Compression } from "../../../../src/engine/kafka-batch/compression.ts";
import { MIB } from "../../../../src/lib/units.ts";
import { SeededRandom } from "../../../support/seeded-random.ts";
import { createStream, produceAll, produceBody } from "../data/requests.ts";
import { buildBatch, readFetchedRecords, textRecord } from "../support/batches.ts";
import { KAFKA_ON_ANY_PORT, type KafkaNode, startKafkaNode } from "../support/nodes.ts";

setDefaultTimeout(180_000);

/** Large enough to be stored as it arrives, with any codec. */
const VALUE = new SeededRandom(1).bytes(6000).toBase64();

const cleanup = new AsyncDisposableStack();
let byDefault: KafkaNode;
let turnedOff: KafkaNode;

/** Each codec has a topic of that name, with one batch. */
async function startFilledNode(kafka: { decompresses?: boolean }): Promise<KafkaNode> {
  const node = cleanup.use(await startKafkaNode({ kafka: { ...KAFKA_ON_ANY_PORT, ...kafka } }));
  using client = await node.connect();
  const send = async (topic: string, compression: Compression): Promise<void> => {
    await createStream(node, topic);
    expect(await produceAll(client, produceBody(topic, buildBatch([textRecord(VALUE)], { compression })))).toEqual([0]);
  };
  for (const compression of COMPRESSIONS) await send(compression, compression);
  return node;
}

beforeAll(async () => {
  byDefault = await startFilledNode({});
  turnedOff = await startFilledNode({ decompresses: false });
});

afterAll(() => cleanup.disposeAsync());

async function readWithKafkajs(node: KafkaNode, topic: string, groupId: string): Promise<string | undefined> {
  const consumer = new Kafka({ brokers: [node.bootstrap], logLevel: logLevel.NOTHING }).consumer({ groupId, maxWaitTimeInMs: 100 });
  const first = Promise.withResolvers<string | undefined>();
  consumer.on(consumer.events.CRASH, ({ payload }) => first.reject(payload.error));
  try {
    await consumer.connect();
    await consumer.subscribe({ topic, fromBeginning: true });
    const running = consumer.run({ eachMessage: async ({ message }) => first.resolve(message.value?.toString()) });
    const [value] = await Promise.all([first.promise, running]);
    return value;
  } finally {
    await consumer.disconnect();
  }
}

test("kafkajs without a plugin reads zstd by default, and otherwise names the codec that it lacks", async () => {
  expect(await readWithKafkajs(byDefault, "zstd", "without-plugin")).toBe(VALUE);
  expect(await readWithKafkajs(turnedOff, "zstd", "without-plugin").catch(String)).toContain("ZSTD compression not implemented");
});

test("kafkajs with a plugin decompresses the batch itself, unless the node has done so", async () => {
  let pluginCalls = 0;
  using restore = new DisposableStack();
  const original = CompressionCodecs[CompressionTypes.ZSTD];
  restore.defer(() => void Object.assign(CompressionCodecs, { [CompressionTypes.ZSTD]: original }));
  CompressionCodecs[CompressionTypes.ZSTD] = () => ({
    decompress(bytes: Buffer): Promise<Buffer> {
      pluginCalls += 1;
      return Bun.zstdDecompress(bytes);
    },
  });
  expect(await readWithKafkajs(byDefault, "zstd", "with-plugin")).toBe(VALUE);
  expect(pluginCalls).toBe(0);
  expect(await readWithKafkajs(turnedOff, "zstd", "with-plugin")).toBe(VALUE);
  expect(pluginCalls).toBe(1);
});

test.each<[number, string, readonly Compression[]]>([
  [4, "", ["none", "gzip", "snappy", "lz4"]],
  [11, "", COMPRESSIONS],
  [12, "kafka-python", COMPRESSIONS],
])("without decompression, Fetch version %d of software %p gets every codec that the version has", async (version, name, kept) => {
  using client = await turnedOff.connect();
  if (name !== "") await client.request("ApiVersions", 3, { clientSoftwareName: name, clientSoftwareVersion: "1" });
  for (const compression of COMPRESSIONS) {
    const topics = [{ topic: compression, partitions: [{ partition: 0, fetchOffset: 0, partitionMaxBytes: MIB }] }];
    const { responses } = await client.request("Fetch", version, { topics });
    const bytes = new Uint8Array(responses[0]?.partitions[0]?.records ?? []);
    expect(COMPRESSIONS[bytes[ATTRIBUTES_AT + 1] ?? 0]).toBe(kept.includes(compression) ? compression : "none");
    expect(readFetchedRecords(bytes)).toMatchObject([textRecord(VALUE)]);
  }
});
