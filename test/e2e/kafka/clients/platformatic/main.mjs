/** The driver for @platformatic/kafka. See ../drivers.ts for the protocol. */
import { Consumer, Producer } from "@platformatic/kafka";

const command = JSON.parse(process.argv[2]);
const connection = { clientId: "platformatic", bootstrapBrokers: [command.address] };
console.log(JSON.stringify(await { produce, consume }[command.name](command)));

async function produce({ topic, codec, records }) {
  const producer = new Producer({ ...connection, ...(codec && { compression: codec }) });
  const messages = records.map(({ key, value, headers }) => ({
    topic,
    key: toBytes(key),
    value: toBytes(value),
    headers: new Map(headers.map(([name, text]) => [toBytes(name), toBytes(text)])),
  }));
  await producer.send({ messages });
  await producer.close();
  return [];
}

async function consume({ topic, group, count, protocol = "classic" }) {
  const consumer = new Consumer({ ...connection, groupId: group, groupProtocol: protocol });
  const stream = await consumer.consume({ topics: [topic], mode: "committed", fallbackMode: "earliest", autocommit: false });
  const records = [];
  for await (const message of stream) {
    const { key, value, partition, offset } = message;
    const headers = Array.from(message.headers, ([name, bytes]) => [toText(name), toText(bytes)]);
    records.push({ key: toText(key), value: toText(value), headers, partition, offset: Number(offset) });
    await message.commit();
    if (records.length >= count) break;
  }
  await consumer.close(true);
  return records;
}

function toBytes(text) {
  return text === null ? undefined : Buffer.from(text);
}

function toText(bytes) {
  return bytes?.toString() ?? null;
}
