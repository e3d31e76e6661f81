/** The driver for kafkajs. See ../drivers.ts for the protocol. */
import kafkajs from "kafkajs";

const { CompressionTypes, Kafka, logLevel } = kafkajs;

const command = JSON.parse(process.argv[2]);
const kafka = new Kafka({ brokers: [command.address], logLevel: logLevel.NOTHING });
console.log(JSON.stringify(await { produce, recreate, consume }[command.name](command)));

async function produce({ topic, codec, records }) {
  const producer = kafka.producer();
  await producer.connect();
  const messages = records.map(({ key, value, headers }) => {
    const valuesByName = {};
    for (const [name, text] of headers) valuesByName[name] = [...(valuesByName[name] ?? []), text];
    return { key, value, headers: valuesByName };
  });
  await producer.send({ topic, messages, compression: codec === "gzip" ? CompressionTypes.GZIP : undefined });
  await producer.disconnect();
  return [];
}

async function recreate({ topic, partitions, values }) {
  const [admin, producer] = [kafka.admin(), kafka.producer({ idempotent: true })];
  await Promise.all([admin.connect(), producer.connect()]);
  const create = () => admin.createTopics({ topics: [{ topic, numPartitions: partitions }] });
  const messagesOf = (value) => Array.from({ length: partitions }, (_, partition) => ({ partition, value }));
  await create();
  await producer.send({ topic, messages: messagesOf("deleted") });
  await admin.deleteTopics({ topics: [topic] });
  await create();
  // Requests that share only some partitions, so that one of them could fail in part.
  const messages = values.flatMap(messagesOf);
  const pairs = Array.from({ length: Math.ceil(messages.length / 2) }, (_, at) => messages.slice(2 * at, 2 * at + 2));
  await Promise.all(pairs.map((pair) => producer.send({ topic, messages: pair })));
  await Promise.all([admin.disconnect(), producer.disconnect()]);
  return [];
}

async function consume({ topic, group, count }) {
  const consumer = kafka.consumer({ groupId: group });
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  const records = [];
  const eachMessage = async ({ partition, message }) => {
    const headers = Object.entries(message.headers).flatMap(([name, values]) => [values].flat().map((value) => [name, toText(value)]));
    records.push({ key: toText(message.key), value: toText(message.value), headers, partition, offset: Number(message.offset) });
  };
  await new Promise((resolve, reject) => {
    consumer.on(consumer.events.CRASH, ({ payload }) => reject(payload.error));
    consumer.on(consumer.events.END_BATCH_PROCESS, () => records.length >= count && resolve());
    consumer.run({ eachMessage }).catch(reject);
  });
  await consumer.disconnect();
  return records;
}

function toText(bytes) {
  return bytes === null ? null : bytes.toString();
}
