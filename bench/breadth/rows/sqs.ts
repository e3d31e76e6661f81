/** What it costs the node to send, receive and delete a message through the SQS listener. */
import assert from "node:assert/strict";
import { type Message, type RawQueue, RawSqsClient } from "../../../test/api/sqs/support/raw-client.ts";
import { type ShopEvent, tallyOf } from "../events.ts";
import type { Cost, Row } from "../row.ts";
import type { Trial } from "../trial.ts";
import { JOB } from "./floors.ts";

const CLIENT_COUNT = 16;
const OF_MESSAGES = { unit: "message", measure: "server µs", floor: JOB } as const;

export const SQS_ROWS: readonly Row[] = [
  { name: "SQS: single calls", ...OF_MESSAGES, size: 10_000, run: (trial) => measureMessages(trial, 1) },
  { name: "SQS: batches of ten", ...OF_MESSAGES, size: 30_000, run: (trial) => measureMessages(trial, 10) },
];

/** Each client sends some messages, and then receives and deletes as many. */
async function measureMessages(trial: Trial, batchSize: number): Promise<Cost> {
  const queue = await new RawSqsClient(trial.node.url("sqs")).createQueue(trial.name);
  const unsent = [...trial.events];
  const received: ShopEvent[] = [];
  const runClient = async (): Promise<void> => {
    while (unsent.length > 0) {
      const entries = unsent.splice(-batchSize).map((event) => ({ MessageBody: JSON.stringify(event) }));
      await callWith(queue, "SendMessage", entries, batchSize);
      for (let left = entries.length; left > 0; ) {
        const messages: Message[] = (await queue.call("ReceiveMessage", { MaxNumberOfMessages: left, WaitTimeSeconds: 20 })).Messages ?? [];
        assert.notEqual(messages.length, 0, "a message that was sent has not come");
        const receipts = messages.map(({ ReceiptHandle }) => ({ ReceiptHandle }));
        await callWith(queue, "DeleteMessage", receipts, batchSize);
        received.push(...messages.map(({ Body }) => JSON.parse(Body)));
        left -= messages.length;
      }
    }
  };
  const cost = await trial.measure(async () => {
    await Promise.all(Array.from({ length: CLIENT_COUNT }, runClient));
  });
  trial.check(tallyOf(received));
  assert.deepEqual(await queue.counts(), [0, 0, 0]);
  return cost;
}

async function callWith(queue: RawQueue, action: string, entries: readonly object[], batchSize: number): Promise<void> {
  if (batchSize === 1) await queue.call(action, entries[0]);
  else await queue.call(`${action}Batch`, { Entries: entries.map((entry, at) => ({ Id: String(at), ...entry })) });
}
