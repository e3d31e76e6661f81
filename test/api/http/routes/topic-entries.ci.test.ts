/** The entries for topics in `POST /_sys/append`. A client sends a declined entry again, so it must have stored nothing. */
import { afterAll, beforeAll, expect, setDefaultTimeout, spyOn, test } from "bun:test";
import { PicoClient } from "../../../../src/client/index.ts";
import { PicoError } from "../../../../src/lib/errors.ts";
import { Streams } from "../../../../src/services/streams/service/streams.ts";
import { LASTING, MANY_APPENDS_PATH, MANY_APPENDS_TYPE, TOPIC_QUERY } from "../../../../src/wire/many-streams.ts";
import { encodeAppendEntries } from "../../../support/append-entries.ts";
import { MemoryNode } from "../../../support/memory-node.ts";

setDefaultTimeout(120_000);

/** Both partitions get some of them. */
const RECORDS = Array.from({ length: 12 }, (_, at) => ({ key: Buffer.from(`key-${at}`), headers: [], body: Buffer.from("x") }));

let node: MemoryNode;

beforeAll(async () => {
  node = await MemoryNode.start();
});
afterAll(() => node[Symbol.asyncDispose]());

async function newTopic() {
  const topic = new PicoClient({ url: node.pico }).topic(`/${crypto.randomUUID()}`);
  await topic.create({ partitions: 2 });
  return {
    openPartitions: () => topic.append(RECORDS),
    count: async () => (await Array.fromAsync(topic.records({ live: "off" }))).length,
    async send(terms = {}) {
      const body = encodeAppendEntries([{ path: topic.name + TOPIC_QUERY, records: RECORDS, ...terms }]);
      const response = await fetch(node.pico + MANY_APPENDS_PATH, { method: "POST", body, headers: { "content-type": MANY_APPENDS_TYPE } });
      const [outcome] = await response.json();
      return outcome;
    },
  };
}

test("an entry does not wait for a partition to be opened", async () => {
  const topic = await newTopic();
  expect(await topic.send()).toEqual({ declined: true });
  await topic.openPartitions();
  expect((await topic.send()).parts).toHaveLength(2);
  expect(await topic.count()).toBe(2 * RECORDS.length);
});

test.each([{ close: true }, { producer: { id: "p", epoch: 0, seq: 0 } }, { expectedTail: 0 }])(
  "an entry with %j is declined",
  async (terms) => {
    const topic = await newTopic();
    await topic.openPartitions();
    expect(await topic.send(terms)).toEqual(LASTING);
    expect(await topic.count()).toBe(RECORDS.length);
  },
);

test("an entry that only one partition rejects fails, and is not declined", async () => {
  const topic = await newTopic();
  await topic.openPartitions();
  using append = spyOn(Streams.prototype, "append");
  append.mockRejectedValueOnce(new PicoError("bad_request", "rejected"));
  expect(await topic.send()).toMatchObject({ status: 400, error: "bad_request", partial: true });
  expect(await topic.count()).toBeWithin(RECORDS.length + 1, 2 * RECORDS.length);
});
