/** What each kind of reader of a running node sees of the transactions that Kafka producers write. */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { ERROR_CODES } from "../../../../src/api/kafka/wire/errors.ts";
import { PicoClient } from "../../../../src/client/index.ts";
import { KIB } from "../../../../src/lib/units.ts";
import { EventReader } from "../../../support/event-stream.ts";
import { pendingOf, SubscriptionRequests } from "../../../support/subscription-requests.ts";
import { buildBatch, textRecord } from "../support/batches.ts";
import { type KafkaNode, startKafkaNode } from "../support/nodes.ts";
import type { RawKafkaClient } from "../support/raw-client.ts";
import { createStream, fetchFrom, produce, produceBody } from "./requests.ts";

setDefaultTimeout(180_000);

const COMMITTED = { isolationLevel: 1 };
const LONG_WAIT = { minBytes: 1, maxWaitMs: 600_000 };

let node: KafkaNode;
let client: RawKafkaClient;
let pico: PicoClient;
let producerCount = 0;

beforeAll(async () => {
  node = await startKafkaNode();
  client = await node.connect();
  pico = new PicoClient({ url: node.http.pico });
});
afterAll(() => node[Symbol.asyncDispose]());

/** Begins a transaction of a new producer, in version 2 of the protocol. */
async function begin(topic: string, partition = 0) {
  const transactionalId = `producer ${producerCount++}`;
  const { producerId, producerEpoch } = await client.request("InitProducerId", 4, { transactionalId, transactionTimeoutMs: 600_000 });
  const identity = { producerId: BigInt(producerId), producerEpoch };
  let sequence = 0;
  return {
    identity,
    async send(values: readonly string[], version = 12) {
      const batch = buildBatch(
        values.map((value) => textRecord(value)),
        { producer: { ...identity, baseSequence: sequence }, isTransactional: true },
      );
      sequence += values.length;
      const { responses } = await client.request("Produce", version, { ...produceBody(topic, batch, partition), transactionalId });
      return responses[0]?.partitionResponses[0];
    },
    async end(committed: boolean): Promise<void> {
      expect(await client.request("EndTxn", 5, { transactionalId, ...identity, committed })).toMatchObject({ errorCode: 0 });
      // This waits for the markers.
      expect(await client.request("InitProducerId", 4, { transactionalId, transactionTimeoutMs: 1000 })).toMatchObject({ errorCode: 0 });
    },
  };
}

/** Writes `a`, an aborted `x`, `b`, an open `c`, and `d`. Returns the open transaction. */
async function fill(topic: string, partition = 0) {
  const [aborted, open] = [await begin(topic, partition), await begin(topic, partition)];
  await produce(client, topic, ["a"], { partition });
  await aborted.send(["x"]);
  await produce(client, topic, ["b"], { partition });
  await open.send(["c"]);
  await produce(client, topic, ["d"], { partition });
  await aborted.end(false);
  return open;
}

async function createAndFill(topic: string) {
  await createStream(node, topic, { "content-type": "text/plain" });
  return fill(topic);
}

function textOf(records: readonly { text(): string }[]): string {
  return records.map((record) => record.text()).join("");
}

describe("Kafka", () => {
  test("Fetch and ListOffsets follow the isolation level", async () => {
    const topic = "levels";
    const open = await createAndFill(topic);
    const latest = async (isolationLevel: number) => {
      const topics = [{ name: topic, partitions: [{ partitionIndex: 0, timestamp: -1 }] }];
      return (await client.request("ListOffsets", 7, { isolationLevel, topics })).topics[0]?.partitions[0]?.offset;
    };
    const watermarks = { error: "NONE", highWatermark: 5, lastStableOffset: 3 };
    expect(await fetchFrom(client, { topic, offset: 0 })).toMatchObject({ ...watermarks, values: [..."axbcd"], abortedTransactions: null });
    expect(await fetchFrom(client, { topic, offset: 0 }, COMMITTED)).toMatchObject({
      ...watermarks,
      values: [..."ab"],
      abortedTransactions: [],
    });
    expect(await fetchFrom(client, { topic, offset: 4 }, COMMITTED)).toMatchObject({ ...watermarks, values: [] });
    expect([await latest(0), await latest(1)]).toEqual([5, 3]);
    const waiting = fetchFrom(await node.connect(), { topic, offset: 3 }, { ...COMMITTED, ...LONG_WAIT });
    await open.end(true);
    expect(await waiting).toMatchObject({ lastStableOffset: 5, values: [..."cd"] });
  });

  test.each([
    ["converted", 10, 100],
    ["wrapped", 5 * KIB, 8 * KIB],
    ["prepared for an uncommitted reader", 70 * KIB, 100 * KIB],
  ])("small fetches get every committed record and no other, from batches that are %s", async (_what, size, bytesMax) => {
    const topic = `limited-${size}`;
    await createStream(node, topic);
    const [committed, aborted] = [await begin(topic), await begin(topic)];
    for (const value of "abc") {
      await committed.send([value.repeat(size)]);
      await aborted.send(["x".repeat(size)]);
    }
    await Promise.all([committed.end(true), aborted.end(false)]);
    const values: unknown[] = [];
    for (let offset = 0; values.length < 3; ) {
      await fetchFrom(client, { topic, offset: Math.max(0, offset - 1), bytesMax });
      const page = await fetchFrom(client, { topic, offset, bytesMax }, COMMITTED);
      values.push(...page.values.map((value) => value?.[0]));
      offset = (page.records.at(-1)?.offset ?? 0) + 1;
    }
    expect(values).toEqual([..."abc"]);
  });

  test("a refused batch has offset -1, and opens nothing", async () => {
    const topic = "refused";
    await createStream(node, topic);
    const [unadded, ended, open] = [await begin(topic), await begin(topic), await begin(topic)];
    expect(await unadded.send(["x"], 11)).toMatchObject({ errorCode: ERROR_CODES.INVALID_TXN_STATE, baseOffset: -1 });
    await ended.send(["a"]);
    await ended.end(true);
    expect(await ended.send(["x"])).toMatchObject({ errorCode: ERROR_CODES.INVALID_PRODUCER_EPOCH, baseOffset: -1 });
    expect(await fetchFrom(client, { topic, offset: 0 })).toMatchObject({ highWatermark: 1, lastStableOffset: 1 });
    await open.send(["b"]);
    expect(await produce(client, topic, ["x"], { producer: { ...open.identity, baseSequence: 1 } })).toBe("INVALID_TXN_STATE");
  });

  test("batches that are sent while the first waits for the coordinator keep their order", async () => {
    await createStream(node, "pipelined");
    const transaction = await begin("pipelined");
    const results = await Promise.all([..."abcde"].map((value) => transaction.send([value])));
    expect(results.map((result) => result?.baseOffset)).toEqual([0, 1, 2, 3, 4]);
  });
});

describe("no open or aborted record reaches", () => {
  test("Pico and Durable Streams, whose live reads wait behind a transaction", async () => {
    const open = await createAndFill("http");
    const urls = [
      `${node.http.pico}/http?format=raw`,
      `${node.http.pico}/http?format=raw&bytes=0`,
      `${node.http.durableStreams}/http?offset=-1`,
    ];
    const readAll = () => Promise.all(urls.map(async (url) => (await fetch(url)).text()));
    expect(await readAll()).toEqual(["ab", "ab", "ab"]);
    const behind = await fetch(`${node.http.pico}/http?seq=4`);
    expect([behind.headers.get("pico-next-seq"), await behind.json()]).toEqual(["4", []]);
    const polls = [`${node.http.pico}/http?format=raw&seq=4`, `${node.http.durableStreams}/http?offset=${"4".padStart(20, "0")}`].map(
      async (url) => (await fetch(`${url}&live=long-poll`)).text(),
    );
    const events = await EventReader.open(`${node.http.pico}/http?seq=4&live=sse`);
    expect((await events.nextPage()).control).toMatchObject({ next_seq: 4 });
    await open.end(true);
    expect((await events.nextPage()).control).toMatchObject({ next_seq: 5 });
    await events.close();
    expect([await Promise.all(polls), await readAll()]).toEqual([
      ["d", "d"],
      ["abcd", "abcd", "abcd"],
    ]);
  });

  test("a topic", async () => {
    const topic = pico.topic("/topic");
    await topic.create({ partitions: 2 });
    const open = await fill("topic", 1);
    const page = await topic.read();
    expect(textOf(page.records)).toBe("ab");
    const waiting = topic.read({ from: page.next, wait: true });
    await open.end(false);
    expect(textOf((await waiting).records)).toBe("d");
  });

  test("a group", async () => {
    const open = await createAndFill("grouped");
    const consume = async () => {
      let text = "";
      for await (const batch of pico.group("group").consume(["/grouped"], { live: "off" })) text += textOf(await Array.fromAsync(batch));
      return text;
    };
    expect(await consume()).toBe("ab");
    await open.end(true);
    expect(await consume()).toBe("cd");
  });

  test("a subscription, which the end of a transaction wakes", async () => {
    const subscription = new SubscriptionRequests(node.http.durableStreams);
    await subscription.createPullWake();
    await subscription.stream("PUT", "events/a");
    const open = await fill(`${subscription.root.slice(1)}.events.a`);
    let tail = 0;
    while (tail < 3) {
      const wake = await subscription.claim();
      tail = Number(wake.streams[0]?.tail_offset);
      await subscription.ack(wake);
    }
    expect(tail).toBe(3);
    await open.end(true);
    expect(pendingOf(await subscription.claim())).toEqual(["events/a 3-5"]);
  });

  test("a queue", async () => {
    const queue = pico.queue("jobs");
    await queue.create();
    const open = await fill("jobs");
    const receive = async () => textOf(await queue.receive({ max: 10, waitMs: 20_000 }));
    expect(await receive()).toBe("ab");
    const waiting = receive();
    await open.end(false);
    expect(await waiting).toBe("d");
  });
});
