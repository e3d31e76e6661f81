/** `pico topic describe` says so if a topic has keys both in librdkafka's partitions and in Java's. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { runProgram } from "../../../src/cli/program.ts";
import { PicoClient } from "../../../src/client/index.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { FakeProcess } from "../fake-process.ts";

const KEYS = Array.from({ length: 40 }, (_, n) => `order-${n}`);

let node: MemoryNode;
let client: PicoClient;
beforeAll(async () => {
  node = await MemoryNode.start();
  client = new PicoClient({ url: node.pico });
});
afterAll(() => node[Symbol.asyncDispose]());

async function describeTopic(...words: readonly string[]): Promise<FakeProcess> {
  const self = new FakeProcess({ environment: { PICO_ENDPOINT: node.pico } });
  expect(await runProgram(["topic", "describe", ...words], self)).toBe(0);
  return self;
}

const hasNote = async (name: string) => (await describeTopic(name)).errorText.includes("set partitioner=murmur2_random");
const appendAsJava = (name: string, keys = KEYS) => client.topic(name).append(keys.map((key) => ({ key, body: "" })));
const appendAsLibrdkafka = (name: string, count: number, keys = KEYS) => appendTo(name, keys, (key) => Bun.hash.crc32(key) % count);

async function appendTo(name: string, keys: readonly string[], partitionOf: (key: string, index: number) => number): Promise<void> {
  for (const [partition, own] of Map.groupBy(keys, partitionOf)) {
    const records = own.map((key) => ({ key, body: "" }));
    await client.topic(name).partition(partition).append(records);
  }
}

test("one key from each kind of client is enough, also in a topic with many partitions", async () => {
  await client.topic("/both").create({ partitions: 100 });
  await appendAsLibrdkafka("/both", 100, ["order-1"]);
  expect(await hasNote("/both")).toBe(false);
  await appendAsJava("/both", ["order-1"]);
  expect(await hasNote("/both")).toBe(true);
  expect(JSON.parse((await describeTopic("/both", "--json")).outputText)).toMatchObject({ hasMixedPartitioners: true });
});

test("the other client's keys are found after more records than one sample holds", async () => {
  await client.topic("/long").create({ partitions: 2 });
  await appendAsJava("/long", Array(30).fill(KEYS).flat());
  expect(await hasNote("/long")).toBe(false);
  await appendAsLibrdkafka("/long", 2);
  expect(await hasNote("/long")).toBe(true);
});

test("keys that were placed before the topic grew count for their own client", async () => {
  await client.topic("/grown").create({ partitions: 2 });
  await appendAsJava("/grown");
  await client.topic("/grown").updateSettings({ partitions: 5 });
  await appendAsJava("/grown");
  expect(await hasNote("/grown")).toBe(false);
  await appendAsLibrdkafka("/grown", 5);
  expect(await hasNote("/grown")).toBe(true);
});

test("a writer that chooses partitions by itself gets no note", async () => {
  await client.topic("/own").create({ partitions: 2 });
  await appendTo("/own", KEYS, (_, index) => index % 2);
  expect(await hasNote("/own")).toBe(false);
});
