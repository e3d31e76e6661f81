/** Topics whose partitions are spread over the nodes. */
import type { Traffic } from "../traffic.ts";
import { LONG_POLL_MS, readAgainAtTheEnd } from "./reading.ts";

const PARTITION_COUNT = 3;
const KEY_COUNT = 8;

function recordOf(number: number): { readonly key: string; readonly body: string } {
  return { key: `key ${number % KEY_COUNT}`, body: String(number) };
}

/** Plain appends of batches that span the partitions, and a live reader of the whole topic. */
export async function topicAppends(traffic: Traffic): Promise<void> {
  const topic = traffic.client.topic("/topic");
  await topic.create({ partitions: PARTITION_COUNT });
  const history = traffic.addHistory(topic.name, { writes: "plain", reader: "follower", pollMs: LONG_POLL_MS, keyCount: KEY_COUNT });
  traffic.repeat(() => history.writeBatch(KEY_COUNT, (numbers) => topic.append(numbers.map(recordOf))));
  traffic.inBackground(`the reader of ${topic.name}`, async (signal) => {
    for await (const record of topic.records({ signal })) history.deliver(Number(record.text()), `${record.segment} ${record.seq}`);
  });
  readAgainAtTheEnd(traffic, history);
}

/** A topic's producer, and a group of two members. */
export async function group(traffic: Traffic): Promise<void> {
  const topic = traffic.client.topic("/grouped");
  await topic.create({ partitions: PARTITION_COUNT });
  const producer = topic.producer({ id: "chaos" });
  const history = traffic.addHistory(topic.name, { writes: "retried", reader: "group", pollMs: LONG_POLL_MS, keyCount: KEY_COUNT });
  traffic.repeat(() => history.writeBatch(KEY_COUNT, (numbers) => Promise.all(numbers.map((number) => producer.append(recordOf(number))))));
  for (const member of ["first", "second"]) {
    traffic.inBackground(`the group's ${member} member`, async (signal) => {
      for await (const { unit, records } of traffic.client.group("readers").consume([topic.name], { signal })) {
        for (const record of records) history.deliver(Number(record.text()), `${unit} ${record.seq}`);
      }
    });
  }
  readAgainAtTheEnd(traffic, history);
}
