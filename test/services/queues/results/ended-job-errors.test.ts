/** A page's token that may not view a queue gets no worker's error from the queue's dead letters or finished jobs. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { PermanentError, PicoClient } from "../../../../src/client/index.ts";
import { utf8Encoder } from "../../../../src/lib/bytes.ts";
import { kafkaNameOf } from "../../../../src/wire/kafka-name.ts";
import { type KafkaNode, startKafkaNode } from "../../../api/kafka/support/nodes.ts";
import { eventually } from "../../../support/eventually.ts";
import { AUTH, issue, ok, ROOT, send, sign } from "../../auth/secure-cluster.ts";

const HIDDEN = "has failed";
const WHOLE = 'no such column "secret"';
const FETCH_BYTES = 150_000;
const AUDIENCES = ["pico", "durable_streams", "kafka"] as const;

let node: KafkaNode;
let page: string;
let viewer: string;

/** Ends three jobs. Only the second has an error. */
async function runJobs(name: string, settings: { deadLetters?: string; finishedJobs: string }): Promise<void> {
  const queue = new PicoClient({ url: node.http.pico, token: ROOT }).queue(name);
  await queue.create(settings);
  for (const body of [{ error: "before" }, "dies", "after"]) await queue.send(body, { key: "one" });
  const handle = async (job) => {
    if (job.json() === "dies") throw new PermanentError(WHOLE);
  };
  await queue.work(handle, { untilEmpty: true, concurrency: 1, onError: () => {} });
  await eventually(async () => (await ok(ROOT, node.http.pico + settings.finishedJobs)).length === 3);
}

beforeAll(async () => {
  node = await startKafkaNode({ auth: AUTH });
  for (const topic of ["/shop/letters", "/shop/endings"]) {
    await ok(ROOT, node.http.pico + topic, { method: "PUT", headers: { "pico-partitions": "2", "content-type": "application/json" } });
  }
  await runJobs("orders", { finishedJobs: "/orders/finished" });
  await runJobs("refunds", { deadLetters: "/shop/letters", finishedJobs: "/shop/endings" });
  const streams = [{ prefix: "/orders/" }, { prefix: "/shop/" }];
  page = await sign(node.http, ROOT, { streams, ops: ["view"] });
  viewer = await issue(node.http, { streams, ops: ["view"], audiences: AUDIENCES }, "viewer");
  await issue(node.http, { streams, ops: ["view"], audiences: AUDIENCES }, "anonymous");
}, 60_000);
afterAll(() => node[Symbol.asyncDispose]());

const errorsIn = (text: string): string[] => text.match(/no such column|has failed/g)?.slice(0, 1) ?? [];

/** An event stream does not end, so this reads only up to the first error. */
async function readError(token: string | null, url: string): Promise<string[]> {
  let text = "";
  for await (const part of (await send(token, url)).body.pipeThrough(new TextDecoderStream())) {
    text += part;
    if (errorsIn(text).length > 0) break;
  }
  return errorsIn(text);
}

/** `token` is `viewer`, or null for an anonymous consumer. */
async function fetchError(token: string | null, name: string, partition: number, fetchOffset: number): Promise<string[]> {
  const client = await node.connect();
  if (token !== null) {
    await client.request("SaslHandshake", 1, { mechanism: "PLAIN" });
    await client.request("SaslAuthenticate", 2, { authBytes: utf8Encoder.encode(`\0viewer\0${token}`) });
  }
  const topics = [{ topic: kafkaNameOf(name), partitions: [{ partition, fetchOffset, partitionMaxBytes: FETCH_BYTES }] }];
  const { responses } = await client.request("Fetch", 12, { maxWaitMs: 0, minBytes: 0, maxBytes: FETCH_BYTES, topics });
  return errorsIn(Buffer.concat([responses[0].partitions[0].records].flat()).toString());
}

async function partitionOf(topic: string): Promise<number> {
  return (await ok(ROOT, `${node.http.pico}${topic}?partition=0`)).length > 0 ? 0 : 1;
}

describe.each(["/orders/dead", "/orders/finished", "/shop/letters", "/shop/endings"])("%s", (name) => {
  const isTopic = name.startsWith("/shop/");

  test("has the error over HTTP only for a token that may view a queue", async () => {
    const queries = ["seq=0", "seq=0&format=binary", "seq=0&decode=true", "seq=0&live=long-poll", "seq=0&live=sse"];
    if (isTopic) queries.push(`partition=${await partitionOf(name)}`);
    const urls = queries.map((query) => `${node.http.pico}${name}?${query}`);
    if (name === "/orders/finished") urls.push(`${node.http.durableStreams}${name}?offset=-1`);
    for (const url of urls) {
      const seen = [await readError(viewer, url), await readError(page, url), await readError(null, url)];
      expect([url, seen]).toEqual([url, [["no such column"], [HIDDEN], [HIDDEN]]]);
    }
  });

  test("does not show the error to a search", async () => {
    const searchWith = async (token: string) => errorsIn(JSON.stringify(await ok(token, `${node.http.pico}/_sys/search${name}?key=one`)));
    expect([await searchWith(viewer), await searchWith(page)]).toEqual([["no such column"], [HIDDEN]]);
  });

  test("does not show the error to an anonymous Kafka consumer", async () => {
    const partition = isTopic ? await partitionOf(name) : 0;
    const fetchWith = (token: string | null) => fetchError(token, name, partition, 0);
    expect([await fetchWith(viewer), await fetchWith(null)]).toEqual([["no such column"], [HIDDEN]]);
  });
});

test("nothing but the error is changed, even if a job's body has a member of that name", async () => {
  const [letter] = await ok(viewer, `${node.http.pico}/orders/dead`);
  const headers = letter.headers.map(({ name, value }) => ({ name, value: name === "pico-dead-error" ? "the job has failed" : value }));
  expect(await ok(page, `${node.http.pico}/orders/dead`)).toEqual([{ ...letter, headers }]);

  const endingsFor = async (token: string) =>
    (await ok(token, `${node.http.pico}/orders/finished`)).map((record) => ({ ...record, body: JSON.parse(record.body) }));
  const whole = await endingsFor(viewer);
  const hidden = whole.map((record) =>
    record.body.outcome === "dead" ? { ...record, body: { ...record.body, error: "an attempt has failed" } } : record,
  );
  expect(whole.map(({ body }) => body.body)).toContainEqual({ error: "before" });
  expect(await endingsFor(page)).toEqual(hidden);
});

test("a signed token that may view a queue on the stream gets the error", async () => {
  const token = await sign(node.http, ROOT, { streams: ["/orders/dead"], ops: ["view", "create"] });
  expect(await readError(token, `${node.http.pico}/orders/dead`)).toEqual(["no such column"]);
});

test("a batch that was prepared for a consumer that catches up does not go to an anonymous one", async () => {
  const queue = new PicoClient({ url: node.http.pico, token: ROOT }).queue("large");
  await queue.create({ deadLetters: "/shop/large" });
  for (let count = 0; count < 2; count++) await queue.send("x".repeat(0.6 * FETCH_BYTES));
  await queue.work(() => Promise.reject(new PermanentError(WHOLE)), { untilEmpty: true, onError: () => {} });
  await eventually(async () => (await send(ROOT, `${node.http.pico}/shop/large`, { method: "HEAD" })).headers.get("pico-next-seq") === "2");
  expect(await fetchError(viewer, "/shop/large", 0, 0)).toEqual(["no such column"]);
  expect(await fetchError(null, "/shop/large", 0, 1)).toEqual([HIDDEN]);
});

test.each(["r", "1-0-0-1"])("a record that only resembles a finished job, with the ref %s, is read as it was appended", async (ref) => {
  const url = `${node.http.pico}/shop/ordinary-${ref}`;
  const body = { queue: "q", ref, outcome: "dead", attempts: 1, endedAtMs: 1, error: "mine" };
  await ok(ROOT, url, { method: "PUT", body });
  expect((await ok(page, url)).map((record) => JSON.parse(record.body))).toEqual([body]);
});
