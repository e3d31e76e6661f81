/** Searches through HTTP and the command line of a real node. */
import { afterAll, expect, setDefaultTimeout, test } from "bun:test";
import { decodeCursor, encodeCursor, startingState } from "../../../src/services/search/search-cursor.ts";
import { startKafkaNode } from "../../api/kafka/support/nodes.ts";
import { RawProducer, readSettled, TOPIC } from "../../api/kafka/transactions/producer.ts";
import { useFileCommands } from "../../cli/file-commands.ts";
import { AUTH, issue, ok, ROOT } from "../auth/secure-cluster.ts";
import { avroRecord, FakeRegistry, framed } from "../schemas/fake-registry.ts";

setDefaultTimeout(120_000);
const registry = new FakeRegistry();
const server = registry.listen();
afterAll(() => server.stop(true));
const { client, pico, succeed, url } = useFileCommands(["--schema-registry", server.url.href]);

interface Page {
  readonly records: readonly { readonly seq: number; readonly timestamp: number; readonly body: string }[];
  readonly searched: number;
  readonly total: number;
  readonly skipped: number;
  readonly omissions: readonly { readonly reason: string; readonly count: number }[];
  readonly next: string | null;
}

const request = (path: string) => fetch(`${url()}/_sys/search${path}`);
const search = async (path: string) => (await (await request(path)).json()) as Page;
const orders = (count: number, from = 0) => Array.from({ length: count }, (_, at) => ({ key: `k${at % 10}`, body: `{"n":${from + at}}` }));

async function numbersFrom(path: string, cursor: string | null = ""): Promise<number[]> {
  if (cursor === null) return [];
  const { records, next } = await search(`${path}&cursor=${cursor}`);
  return [...records.map(({ body }) => JSON.parse(body).n), ...(await numbersFrom(path, next))];
}

test.each([{}, { partitions: 8 }])("finds each match once in %j, and begins with the key's partition", async (shape) => {
  const name = `/all-${Object.keys(shape).length}`;
  await succeed(`create ${name}${"partitions" in shape ? " --partitions 8" : ""}`);
  await client().topic(name).append(orders(100));
  expect((await numbersFrom(`${name}?where=.n>=80&count=3`)).sort()).toEqual(Array.from({ length: 20 }, (_, at) => 80 + at));
  for (let key = 0; key < 10; key++) {
    const { records, searched, total } = await search(`${name}?key=k${key}&count=1`);
    expect([searched - 1, total]).toEqual([records[0]?.seq ?? -1, 100]);
  }
  expect((await succeed(`read ${name} --key k3 --where .n>20 --where .n<40 --since 1h --raw`)).output).toBe('{"n":23}\n{"n":33}\n');
  expect((await succeed(`read ${name} --key k3 --where .n>80 --from 0 --raw`)).output).toBe('{"n":83}\n{"n":93}\n');
  expect((await succeed(`read ${name} --until 1h`)).output).toBe("");
});

test("a key stays in order across a split, and a search survives added partitions", async () => {
  await succeed("create /elastic --segments 1..4");
  await client().topic("/elastic").append(orders(20));
  expect((await fetch(`${url()}/_sys/topics/elastic`, { method: "POST", body: '{"split":0}' })).status).toBe(200);
  await client().topic("/elastic").append(orders(20, 20));
  expect(await numbersFrom("/elastic?key=k1&count=1")).toEqual([1, 11, 21, 31]);
  await succeed("create /grown");
  await client().topic("/grown").append(orders(30));
  const { next } = await search("/grown?key=k1&count=1");
  expect((await fetch(`${url()}/_streams/grown`, { method: "PATCH", body: '{"partitions":7}' })).status).toBe(200);
  expect(await numbersFrom("/grown?key=k1", next)).toEqual([11, 21]);
});

test("keeps to a range of time, passes a trim, and refuses a replaced stream", async () => {
  await succeed("create /timed");
  for (const record of orders(4)) await Bun.sleep(3).then(() => client().topic("/timed").append([record]));
  const times = (await search("/timed")).records.map(({ timestamp }) => timestamp);
  expect(await numbersFrom(`/timed?since=${times[1]}&until=${times[3]}&count=1`)).toEqual([1, 2]);
  const { next } = await search("/timed?count=1");
  await fetch(`${url()}/timed`, { method: "POST", headers: { "pico-trim-seq": "2" } });
  for (const cursor of ["", next]) expect(await numbersFrom("/timed?", cursor)).toEqual([2, 3]);
  for (const method of ["DELETE", "PUT"]) await fetch(`${url()}/timed`, { method });
  const { status, headers } = await request(`/timed?cursor=${next}`);
  expect([status, headers.get("pico-subcode")]).toEqual([409, "stream_replaced"]);
});

test("searches decoded records, and passes none by in silence", async () => {
  const [keyId, id] = [registry.add({ type: "string" }), registry.add(avroRecord("Order", { item: "string" }))];
  await succeed("create /avro --partitions 2 --value-format registry --key-format registry");
  await client()
    .topic("/avro")
    .append([framed(id, "tea"), framed(id, "jam"), framed(id)].map((body) => ({ key: framed(keyId, "k"), body })));
  const { output, errors } = await succeed("read /avro --key k --where .item=jam --raw");
  expect([output, errors]).toEqual(['{"item":"jam"}\n', expect.stringContaining("skipped 1 ")]);

  await succeed("queue create avro --source /avro");
  const jobs = await succeed("queue jobs avro --key k --where .item=jam --json");
  expect([JSON.parse(jobs.output).seq, jobs.errors]).toEqual([1, expect.stringContaining("skipped 1 ")]);
});

test("says how many records it could not read, and why, over all of its requests", async () => {
  const [keyId, id] = [registry.add({ type: "string" }), registry.add(avroRecord("Sale", { item: "string" }))];
  await succeed("create /mixed");
  const stream = client().stream("/mixed");
  const framedRecord = { key: framed(keyId, "k"), body: framed(id, "tea") };
  await stream.append([framedRecord, framedRecord, { body: "plain text" }, { body: JSON.stringify({ pad: "x".repeat(1_100_000) }) }]);
  await stream.appendPayload(new Blob(['{"n":1}']), { key: "file" });
  await stream.append(orders(3));
  const omissionsOf = async (query: string) => {
    let page = await search(`/mixed?${query}&count=1`);
    while (page.next !== null) page = await search(`/mixed?${query}&count=1&cursor=${page.next}`);
    expect(page.skipped).toBe(page.omissions.reduce((sum, { count }) => sum + count, 0));
    return Object.fromEntries(page.omissions.map(({ reason, count }) => [reason, count]));
  };
  expect(await omissionsOf("where=.n>=0")).toEqual({ framed: 2, not_json: 1, too_large: 1, payload: 1 });
  expect(await omissionsOf("text=absent")).toEqual({ framed: 2, payload: 1 });
  expect(await omissionsOf("key=k1&where=.n>=0")).toEqual({ framed_key: 2 });
  expect(await omissionsOf("header=absent")).toEqual({});
  for (const flags of ["", "--from 0"]) {
    const { errors } = await succeed(`read /mixed --where .n>=0 ${flags}`.trim());
    expect(errors).toMatch(/skipped 2 records: the body is binary.*--value-format registry/);
    for (const cause of ["not JSON", "1 MiB", "payload"]) expect(errors).toContain(cause);
  }
});

test("keeps every digit of a schema's decimal, and reports a field that is not a number", async () => {
  const id = registry.add(avroRecord("Rate", { v: { type: "bytes", logicalType: "decimal", precision: 38, scale: 17 } }));
  await succeed("create /rates");
  await succeed("topic set /rates --value-format registry");
  const unscaled = Buffer.alloc(8);
  unscaled.writeBigInt64BE(10n ** 16n + 1n);
  await client()
    .stream("/rates")
    .append([{ body: framed(id, unscaled.length, unscaled) }, { body: '{"v":"1,250.75"}' }]);
  expect(await search("/rates?where=.v>0.1")).toMatchObject({
    records: [{ seq: 0 }],
    skipped: 1,
    omissions: [{ reason: "unreadable_field", count: 1 }],
  });
  for (const flags of ["", " --from 0"]) {
    const { output, errors } = await succeed(`read /rates --where .v>0.1${flags}`);
    expect(output).toContain("0.10000000000000001");
    expect(errors).toContain("a field cannot be read as the number or time");
  }
});

test("says that it stopped at an open transaction", async () => {
  await using node = await startKafkaNode();
  const kafka = await node.connect();
  await kafka.request("CreateTopics", 7, { topics: [{ name: TOPIC, numPartitions: 2, replicationFactor: 1 }] });
  const producer = new RawProducer(kafka, 1);
  await producer.init();
  const find = async () => (await (await fetch(`${node.http.pico}/_sys/search/${TOPIC}?text=held`)).json()) as Page;
  expect([await producer.send("held 1"), await producer.send("held 2"), await producer.send("held 3", 1)]).toEqual([
    "NONE",
    "NONE",
    "NONE",
  ]);
  const message = expect.stringContaining("up to 3 records: the search stopped at an open Kafka transaction");
  expect(await find()).toMatchObject({ records: [], skipped: 0, omissions: [{ reason: "open_transaction", count: 3, message }] });
  expect(await producer.end("commit")).toBe("NONE");
  for (const partition of [0, 1]) await readSettled(kafka, partition);
  expect(await find()).toMatchObject({ records: { length: 3 }, omissions: [] });
});

test("a cursor carries the omissions", () => {
  const state = { ...startingState(9, 2), offset: 5, omissions: { payload: 3 } };
  expect(decodeCursor(encodeCursor(state))).toMatchObject(state);
});

test("finds a text or a header in one batch of several", async () => {
  await succeed("create /batches");
  const rare = { key: "k", headers: [{ name: "trace", value: "A=b" }], body: '{"n":-1,"path":"a\\/b","city":"Z\\u00fcrich"}' };
  for (const records of [orders(5), [...orders(3000), rare], orders(5)]) await client().topic("/batches").append(records);
  for (const query of ["text=zürich", "text=a/b", "text=TRACE", 'text={"N":-', 'text=ICH"}', "header=trace", "header=trace=A=b"])
    expect(await numbersFrom(`/batches?${query}`)).toEqual([-1]);
});

test("--follow prints old and new matches", async () => {
  await succeed("create /followed");
  const stream = client().stream("/followed");
  await stream.append(orders(10));
  const reading = succeed("read /followed --key k1 --follow --raw");
  await stream.append(orders(10, 10));
  await stream.close();
  expect((await reading).output).toBe('{"n":1}\n{"n":11}\n');
});

test("refuses what it cannot do", async () => {
  await succeed("create /empty");
  for (const query of ["where=n", "cursor=1", "until=soon", "count=0"]) expect((await request(`/empty?${query}`)).status).toBe(400);
  for (const path of ["/missing", "/empty?partition=1"]) expect((await request(path)).status).toBe(404);
  expect((await pico("read /empty --key a --group g")).errors).toContain("--group");
});

test("a text that looks like a condition gets a hint if nothing has it", async () => {
  await succeed("create /hinted");
  await client()
    .stream("/hinted")
    .append([{ body: '{"id":4242}' }, { body: "level=error" }]);
  for (const text of ["id=4242", ".id=4242"]) expect((await succeed(`read /hinted --text ${text}`)).errors).toContain("--where '.id=4242'");
  for (const text of ["level=error", "absent"]) expect((await succeed(`read /hinted --text ${text}`)).errors).toBe("");
});

test("a token needs view, and pays for what is searched", async () => {
  await using node = await startKafkaNode({ auth: AUTH });
  await ok(ROOT, `${node.http.pico}/mine`, { method: "PUT", body: "x".repeat(500_000) });
  const signing = { streams: ["/mine"], ops: ["view"], limits: { readBytesPerSec: 1024 } };
  const headers = { authorization: `Bearer ${ROOT}` };
  const signed = await fetch(`${node.http.pico}/_sys/sign`, { method: "POST", headers, body: JSON.stringify(signing) });
  const { token } = (await signed.json()) as { token: string };
  const writer = await issue(node.http, { ops: ["append"], audiences: ["pico"], streams: [{ prefix: "/" }] }, "writer");
  const send = (secret: string, name: string) =>
    fetch(`${node.http.pico}/_sys/search/${name}?text=y`, { headers: { authorization: `Bearer ${secret}` } });
  expect([(await send(writer, "mine")).status, (await send(token, "other")).status]).toEqual([403, 403]);
  expect(await (await send(token, "mine")).json()).toMatchObject({ searched: 1 });
  expect((await send(token, "mine")).status).toBe(429);
});
