/** Each protocol can give a job a priority, which a fair queue obeys and a lookup shows. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { PicoClient } from "../../src/client/index.ts";
import { PICO_JSON_BATCH_TYPE } from "../../src/wire/header-names.ts";
import { eventually } from "../support/eventually.ts";
import { receiveInOrder, untilInView } from "../support/fair-queue.ts";
import { buildBatch, textRecord } from "./kafka/support/batches.ts";
import { type KafkaNode, startKafkaNode } from "./kafka/support/nodes.ts";
import { useSqsNode } from "./sqs/support/sqs-node.ts";

const sqs = await useSqsNode();
let node: KafkaNode;
beforeAll(async () => {
  node = await startKafkaNode();
});
afterAll(() => node[Symbol.asyncDispose]());

async function newFairQueue(name) {
  const queue = new PicoClient({ url: node.http.pico }).queue(name);
  await queue.create({ fair: true });
  return queue;
}

const append = (name, body, headers = {}) => fetch(`${node.http.pico}/${name}`, { method: "POST", body, headers });
const call = (method, path, body) => fetch(`${node.http.pico}/_sys/queues/${path}`, { method, body: JSON.stringify(body) });
const get = async (path) => (await call("GET", path)).json();

describe("the request header Pico-Priority", () => {
  test.each([
    ["stream", {}],
    ["topic", { "Pico-Partitions": "3" }],
  ])("gives an append to a %s a priority", async (name, shape) => {
    expect((await fetch(`${node.http.pico}/${name}`, { method: "PUT", headers: shape })).status).toBe(201);
    const queue = await newFairQueue(name);
    for (const priority of ["-3", "0", "100"]) await append(name, "job", { "Pico-Priority": priority });
    await untilInView(queue, 3);
    expect(await receiveInOrder(queue, 3)).toEqual(["job 100", "job 0", "job -3"]);
  });

  test("is refused if it is invalid, or on a batch", async () => {
    const queue = await newFairQueue("refused");
    for (const priority of ["101", "-101", "1.5", "high"]) {
      const response = await append("refused", "job", { "Pico-Priority": priority });
      expect([response.status, await response.text()]).toEqual([400, expect.stringContaining("an integer from -100 to 100")]);
    }
    const batch = await append("refused", '{"records":[{"body":"job"}]}', { "Pico-Priority": "1", "Content-Type": PICO_JSON_BATCH_TYPE });
    expect([batch.status, await batch.text()]).toEqual([400, expect.stringContaining("give each record the header pico-priority")]);
    expect(await queue.describe()).toMatchObject({ ready: 0, dead: 0 });
  });

  test("may be sent by a web page", async () => {
    const headers = { origin: "http://localhost:3000", "access-control-request-method": "POST" };
    const response = await fetch(`${node.http.pico}/any`, { method: "OPTIONS", headers });
    expect(response.headers.get("access-control-allow-headers")).toContain("Pico-Priority");
  });
});

test("a lookup, a list and a dead letter have a priority unless it is 0", async () => {
  const queue = await newFairQueue("shown");
  const refs = [];
  for (const priority of [-4, 0]) refs.push((await (await call("POST", "shown/messages", { body: "job", priority })).json()).ref);
  const prioritiesOf = (jobs) => refs.map((ref) => jobs.find((job) => job.ref === ref).priority);
  expect(prioritiesOf(await Promise.all(refs.map((ref) => get(`shown/messages/${ref}`))))).toEqual([-4, undefined]);
  expect(prioritiesOf((await get("shown/messages?state=ready")).messages)).toEqual([-4, undefined]);
  await queue.settle({ reject: (await queue.receive({ max: 2 })).map(({ receipt }) => ({ receipt })) });
  await eventually(async () => (await get("shown/dead")).messages.length === 2);
  for (const list of ["dead", "messages?state=dead"]) expect(prioritiesOf((await get(`shown/${list}`)).messages)).toEqual([-4, undefined]);
});

test("a schedule's header gives its ticks a priority, and an invalid one is refused", async () => {
  const queue = await newFairQueue("ticking");
  const put = (value) => call("PUT", "ticking/schedules/tick", { everyMs: 100, body: "tick", headers: [{ name: "pico-priority", value }] });
  const refused = await put("high");
  expect([refused.status, await refused.text()]).toEqual([400, expect.stringContaining("an integer from -100 to 100")]);
  await append("ticking", "earlier");
  expect((await put("6")).status).toBe(201);
  await eventually(async () => (await queue.describe()).ready > 1);
  await queue.unschedule("tick");
  await untilInView(queue, 2);
  expect(await receiveInOrder(queue, 1)).toEqual(["tick 6"]);
});

test("the header of a Kafka record gives it a priority", async () => {
  const queue = await newFairQueue("produced");
  const urgent = { ...textRecord("urgent"), headers: [{ name: "pico-priority", value: Buffer.from("5") }] };
  const topicData = [{ name: "produced", partitionData: [{ index: 0, records: buildBatch([textRecord("plain"), urgent]) }] }];
  await (await node.connect()).request("Produce", 9, { acks: -1, timeoutMs: 10_000, topicData });
  await untilInView(queue, 2);
  expect(await receiveInOrder(queue, 2)).toEqual(["urgent 5", "plain 0"]);
});

describe("the SQS attribute pico-priority", () => {
  const withPriority = (StringValue) => ({ MessageAttributes: { "pico-priority": { DataType: "String", StringValue } } });
  const nativeQueue = (name) => new PicoClient({ url: sqs.node.pico }).queue(name);

  test("gives a message of a fair queue its priority, and must be valid there", async () => {
    const queue = await sqs.client.createQueue("fair");
    await nativeQueue("fair").updateSettings({ fair: true });
    // A send may use settings that the node has read a moment ago. This reads them again.
    await queue.counts();
    expect((await queue.attempt("SendMessage", { MessageBody: "invalid", ...withPriority("high") })).code).toBe("InvalidParameterValue");
    await queue.send("plain");
    await queue.send("urgent", withPriority("5"));
    await untilInView(nativeQueue("fair"), 2);
    expect(await queue.receive({ MaxNumberOfMessages: 1 })).toMatchObject([{ Body: "urgent", ...withPriority("5") }]);
  });

  test("is an ordinary attribute in any other queue", async () => {
    const queue = await sqs.client.createQueue("plain");
    for (const value of ["high", "5"]) await queue.send(value, withPriority(value));
    expect((await Array.fromAsync(nativeQueue("plain").jobs())).map(({ priority }) => priority)).toEqual([0, 0]);
    expect(await queue.receive()).toMatchObject([withPriority("high"), withPriority("5")]);
  });
});
