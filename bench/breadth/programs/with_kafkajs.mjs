/** The tasks of kafkajs, under Node or Bun. */
import kafkajs from "kafkajs";
import { batches, count, events, input, runTask, tally } from "./harness.mjs";

/** A consumer waits for its last fetch before it disconnects. */
const FETCH_WAIT_MS = 100;

const kafka = new kafkajs.Kafka({ brokers: [input.broker], logLevel: kafkajs.logLevel.NOTHING });

await runTask({
  async produce() {
    const producer = kafka.producer();
    await producer.connect();
    for (const batch of batches()) {
      await producer.send({ topic: input.name, messages: batch.map((event) => ({ key: event.customer, value: JSON.stringify(event) })) });
      batch.forEach(count);
    }
    await producer.disconnect();
  },

  async consume() {
    const consumer = kafka.consumer({ groupId: input.name, maxWaitTimeInMs: FETCH_WAIT_MS });
    await consumer.connect();
    await consumer.subscribe({ topic: input.name, fromBeginning: true });
    await new Promise((resolve, reject) => {
      const eachMessage = async ({ message }) => {
        count(JSON.parse(message.value.toString()));
        if (tally.count === events.length) resolve();
      };
      consumer.on(consumer.events.CRASH, ({ payload }) => reject(payload.error));
      consumer.run({ eachMessage }).catch(reject);
    });
    await consumer.disconnect();
  },
});
