/** Work that clients begin in one setup, and must be able to finish in the next. */
import { expect } from "bun:test";
import type { Producer, Transaction } from "kafkajs";
import { RawSqsClient } from "../../../../api/sqs/support/raw-client.ts";
import { eventually } from "../../../../support/eventually.ts";
import { type Clients, requestJson, WAIT_MS } from "./clients.ts";

const HOUR_MS = 3_600_000;

export type Finish = (clients: Clients) => Promise<void>;
/** `name` is for the streams, groups and queues that the work creates. */
type Begin = (clients: Clients, name: string) => Promise<Finish>;

const KINDS: Readonly<Record<string, Begin>> = { group, kafka, subscription, jobs, schedules, sqs, credentials };

export async function beginWork(clients: Clients, label: string): Promise<Finish> {
  const begun = await Promise.all(Object.entries(KINDS).map(([kind, begin]) => begin(clients, `${kind}-${label}`)));
  return async (next) => {
    await Promise.all(begun.map((finish) => finish(next)));
  };
}

async function group(clients: Clients, name: string): Promise<Finish> {
  const consume = async ({ pico }: Clients): Promise<string[]> => {
    const batches = pico.group(name).consume([`/${name}`], { live: "off" });
    return (await Array.fromAsync(batches, ({ records }) => records.map((record) => record.text()))).flat().sort();
  };
  const topic = clients.pico.topic(`/${name}`);
  const append = (keys: readonly string[]) => topic.append(keys.map((key) => ({ key, body: key })));
  await topic.create({ partitions: 3 });
  await append(["a", "b", "c"]);
  expect(await consume(clients)).toEqual(["a", "b", "c"]);
  await append(["d", "e", "f"]);
  return async (next) => expect(await consume(next)).toEqual(["d", "e", "f"]);
}

/** Leaves a consumer before an aborted, a committed and an open transaction. */
async function kafka(clients: Clients, topic: string): Promise<Finish> {
  const send = async (producer: Producer, value: string): Promise<Transaction> => {
    const transaction = await producer.transaction();
    await transaction.send({ topic, messages: [{ value }] });
    return transaction;
  };
  await clients.pico.stream(`/${topic}`).create();
  const before = await clients.producer(topic);
  await (await send(before, "consumed")).commit();
  expect(await consumeUntil(clients, topic, "consumed")).toEqual(["consumed"]);
  await (await send(before, "aborted")).abort();
  await (await send(before, "committed")).commit();
  await send(before, "open");
  await before.disconnect();
  return async (next) => {
    const after = await next.producer(topic);
    await (await send(after, "new")).commit();
    await after.disconnect();
    expect(await consumeUntil(next, topic, "new")).toEqual(["committed", "new"]);
  };
}

async function consumeUntil(clients: Clients, topic: string, last: string): Promise<string[]> {
  const consumer = clients.kafka.consumer({ groupId: topic, maxWaitTimeInMs: 100 });
  const values: string[] = [];
  try {
    await consumer.connect();
    await consumer.subscribe({ topic, fromBeginning: true });
    await consumer.run({
      autoCommit: false,
      async eachMessage({ partition, message }) {
        await consumer.commitOffsets([{ topic, partition, offset: `${Number(message.offset) + 1}` }]);
        values.push(`${message.value}`);
      },
    });
    await eventually(`the consumer has read "${last}"`, async () => values.includes(last), WAIT_MS);
  } finally {
    await consumer.disconnect();
  }
  return values;
}

async function subscription(clients: Clients, name: string): Promise<Finish> {
  const urlOf = ({ addresses }: Clients): string => `${addresses.durableStreams}/__ds/subscriptions/${name}`;
  const handleWake = async (worker: Clients, wakesFrom: string): Promise<unknown> => {
    const wakes = worker.durableStreams.stream(`/${name}-wakes`);
    await eventually("there is a wake", async () => (await wakes.head()).tail !== wakesFrom, WAIT_MS);
    const { wake_id, generation, token, streams } = await requestJson("POST", `${urlOf(worker)}/claim`, worker.token, { worker: "w" });
    const [{ path, acked_offset }] = streams;
    const page = await worker.durableStreams.stream(`/${path}`).read({ from: acked_offset });
    await requestJson("POST", `${urlOf(worker)}/ack`, token, {
      wake_id,
      generation,
      acks: [{ stream: path, offset: page.next }],
      done: true,
    });
    return page.json();
  };
  const wakes = clients.durableStreams.stream(`/${name}-wakes`, { contentType: "application/json" });
  const inbox = clients.durableStreams.stream(`/${name}/inbox`, { contentType: "application/json" });
  await wakes.create();
  await inbox.create();
  const beforeFirst = await wakes.head();
  await requestJson("PUT", urlOf(clients), clients.token, { type: "pull-wake", pattern: `${name}/*`, wake_stream: `${name}-wakes` });
  await inbox.appendJson("handled");
  expect(await handleWake(clients, beforeFirst.tail)).toEqual(["handled"]);
  const beforeSecond = await wakes.head();
  await inbox.appendJson("pending");
  return async (next) => expect(await handleWake(next, beforeSecond.tail)).toEqual(["pending"]);
}

/** Leaves a job that is done, and one each that is dead, delayed and ready. */
async function jobs(clients: Clients, name: string): Promise<Finish> {
  const work = async ({ pico }: Clients): Promise<string[]> => {
    const handled: string[] = [];
    await pico.queue<string>(name).work(
      async (message) => {
        handled.push(message.json());
        if (message.json() === "dead") throw new Error("this job fails");
        await message.report(50);
        return message.json().toUpperCase();
      },
      { untilEmpty: true, onError: () => {} },
    );
    return handled.sort();
  };
  const queue = clients.pico.queue<string>(name);
  await queue.create({ attemptsMax: 1, leaseMs: HOUR_MS, deduplicationMs: HOUR_MS });
  const done = await queue.send("done", { id: "once", output: true });
  await queue.send("dead");
  expect(await work(clients)).toEqual(["dead", "done"]);
  const delayed = await queue.send("delayed", { delayMs: HOUR_MS });
  const ready = await queue.send("ready", { output: true });
  return async (next) => {
    const restored = next.pico.queue<string>(name);
    const progress: unknown[] = [];
    expect(await restored.job(done).result<string>({ onProgress: (value) => progress.push(value) })).toBe("DONE");
    expect(progress).toEqual([50]);
    expect(await Array.fromAsync(restored.deadLetters(), (letter) => letter.json())).toEqual(["dead"]);
    expect(await restored.job(delayed).describe()).toMatchObject({ state: "delayed" });
    await restored.job(delayed).retry();
    await restored.send("duplicate", { id: "once" });
    expect(await work(next)).toEqual(["delayed", "ready"]);
    expect(await restored.job(ready).result<string>()).toBe("READY");
  };
}

async function schedules({ pico }: Clients, name: string): Promise<Finish> {
  await pico.queue(name).create();
  await pico.queue(name).schedule("tick", { kind: "tick" }, { everyMs: 1000 });
  return async (next) => {
    const queue = next.pico.queue(name);
    await queue.purge();
    const hasFired = async (): Promise<boolean> =>
      (await queue.receive({ waitMs: 1000 })).some((message) => Bun.deepEquals(message.json(), { kind: "tick" }));
    await eventually("the schedule has fired again", hasFired, WAIT_MS);
    expect(await queue.unschedule("tick")).toBe(true);
  };
}

/** Leaves a message that is deleted, one that is in flight, and one that waits behind it. */
async function sqs(clients: Clients, name: string): Promise<Finish> {
  const queue = await clients.sqs.createQueue(`${name}.fifo`, { ContentBasedDeduplication: "true", VisibilityTimeout: "3600" });
  const one = { MaxNumberOfMessages: 1, WaitTimeSeconds: 20 };
  for (const body of ["deleted", "in flight", "waiting"]) await queue.send(body, { MessageGroupId: "g" });
  const [deleted] = await queue.receive(one);
  await queue.call("DeleteMessage", { ReceiptHandle: deleted?.ReceiptHandle });
  const [inFlight] = await queue.receive(one);
  return async (next) => {
    const restored = next.sqs.queue(queue.name);
    expect(await restored.receiveBodies()).toEqual([]);
    await restored.call("DeleteMessage", { ReceiptHandle: inFlight?.ReceiptHandle });
    expect(await restored.receiveBodies({ WaitTimeSeconds: 20 })).toEqual(["waiting"]);
  };
}

/** The cluster's secret is in no backup, so signed tokens and SQS keys end, while the stored token that made them stays. */
async function credentials(clients: Clients, name: string): Promise<Finish> {
  const sign = async ({ pico }: Clients): Promise<string> => (await pico.sign({ streams: [`/${name}`], ttlSeconds: 3600 })).token;
  const statusOf = async ({ addresses }: Clients, token: string): Promise<number> =>
    (await fetch(`${addresses.pico}/${name}?access_token=${token}`)).status;
  await clients.pico.stream(`/${name}`).create();
  const signed = await sign(clients);
  expect(await statusOf(clients, signed)).toBe(200);
  return async (next) => {
    expect(await statusOf(next, signed)).toBe(401);
    expect(await statusOf(next, await sign(next))).toBe(200);
    expect(await new RawSqsClient(next.addresses.sqs, clients.sqsKeys).attempt("ListQueues")).toMatchObject({ status: 403 });
  };
}
