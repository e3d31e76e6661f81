/** Event times in appends over HTTP, as HTTP's and Kafka's readers see them. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import { PicoClient } from "../../../../src/client/pico-client.ts";
import { PICO_JSON_BATCH_TYPE } from "../../../../src/wire/header-names.ts";
import { decodePicoBinaryPage } from "../../../../src/wire/pico-binary-batch.ts";
import { createStream, fetchFrom, listOffset, produce } from "../../kafka/data/requests.ts";
import { startKafkaCluster } from "../../kafka/support/nodes.ts";

setDefaultTimeout(120_000);

const NOON = "2024-03-01T12:00:00Z";
const NOON_MS = Date.parse(NOON);
const DAY_MS = 86_400_000;

let cluster: Awaited<ReturnType<typeof startKafkaCluster>>;
/** Of the second node, which forwards to the first. */
let url: string;
let client: PicoClient;

beforeAll(async () => {
  cluster = await startKafkaCluster({ routing: "proxy" });
  url = cluster.second.http.pico;
  client = new PicoClient({ url });
});

afterAll(() => cluster[Symbol.asyncDispose]());

function post(path: string, body: string, headers: Record<string, string> = {}): Promise<Response> {
  return fetch(`${url}/${path}`, { method: "POST", body, headers });
}

function postBatch(path: string, records: readonly object[], headers: Record<string, string> = {}): Promise<Response> {
  return post(path, JSON.stringify({ records }), { "content-type": PICO_JSON_BATCH_TYPE, ...headers });
}

async function timesOf(name: string): Promise<(number | undefined)[]> {
  const records = await Array.fromAsync(client.topic(`/${name}`).records({ live: "off" }));
  return records.map(({ eventTimeMs }) => eventTimeMs);
}

test.each([
  ["stream", {}],
  ["partitions", { "pico-partitions": "3" }],
  ["elastic", { "pico-segments": "2" }],
])("every form of append stores the time through a forwarding node: %s", async (name, shape) => {
  await createStream(cluster.first, name, shape);
  const topic = client.topic(`/${name}`);
  expect((await post(name, "single", { "pico-key": "k", "pico-event-time": NOON })).status).toBe(200);
  const mixed = [{ event_time: NOON_MS + 1 }, {}, { event_time: "2024-03-01T11:59:59.999Z" }, { event_time: 0 }];
  await postBatch(
    name,
    mixed.map((time) => ({ key: "k", body: "json", ...time })),
  );
  await topic.append({ key: "k", body: null, eventTimeMs: new Date(NOON_MS + 2) });
  await topic.appendJson([{ at: NOON_MS + 3 }], { key: "k", eventTimeMs: ({ at }) => at });
  const producer = topic.producer({ id: "p" });
  await producer.append({ key: "k", body: "produced", eventTimeMs: NOON_MS + 4 });
  await producer.close();
  const expected = [NOON_MS, NOON_MS + 1, undefined, NOON_MS - 1, 0, NOON_MS + 2, NOON_MS + 3, NOON_MS + 4];
  expect(await timesOf(name)).toEqual(expected);
  const page = (await (await fetch(`${url}/${name}`)).json()) as { event_time?: number }[];
  expect(page.map((record) => record.event_time)).toEqual(expected);
});

test("concurrent appends to many streams, which share requests, keep their times", async () => {
  const names = ["shared-0", "shared-1", "shared-2", "shared-3"];
  for (const name of names) await createStream(cluster.first, name);
  for (let round = 0; round < 3; round++) {
    await Promise.all(names.map((name) => client.stream(`/${name}`).append({ body: "a", eventTimeMs: NOON_MS + round })));
  }
  for (const name of names) expect(await timesOf(name)).toEqual([NOON_MS, NOON_MS + 1, NOON_MS + 2]);
});

test("Kafka's consumers get the event time, or else the time of the append, and can search by it", async () => {
  await createStream(cluster.first, "mixed");
  const response = await postBatch("mixed", [{ body: "a", event_time: NOON_MS }, { body: "b", event_time: NOON_MS + 9 }, { body: "c" }]);
  using kafka = await cluster.first.connect();
  const { records } = await fetchFrom(kafka, { topic: "mixed", offset: 0 });
  expect(records.map(({ timestampMs }) => timestampMs)).toEqual([NOON_MS, NOON_MS + 9, Number(response.headers.get("pico-timestamp"))]);
  expect(await listOffset(kafka, "mixed", NOON_MS + 1)).toEqual([1, NOON_MS + 9]);
});

test("a binary page has event times only on request, because an older reader could not decode them", async () => {
  await createStream(cluster.first, "binary");
  await post("binary", "a", { "pico-event-time": String(NOON_MS) });
  const read = async (query: string) => decodePicoBinaryPage(await (await fetch(`${url}/binary?format=binary${query}`)).bytes());
  expect((await read(""))[0]?.eventTimeMs).toBeUndefined();
  expect((await read("&event_times=true"))[0]?.eventTimeMs).toBe(NOON_MS);
  expect((await read("&event_times=true&bytes=0"))[0]?.eventTimeMs).toBe(NOON_MS);
});

test("a record that was read is appended with its time, even one that looks like seconds", async () => {
  for (const name of ["original", "again"]) await createStream(cluster.first, name);
  using kafka = await cluster.first.connect();
  await produce(kafka, "original", ["a"], { timestampsMs: [1_700_000_000] });
  await postBatch("again", (await (await fetch(`${url}/original`)).json()) as object[]);
  await client.stream("/again").append((await client.stream("/original").read()).records);
  expect(await timesOf("again")).toEqual([1_700_000_000, 1_700_000_000]);
});

test("the timestamp of a record with a seq becomes its event time, unless it has one", async () => {
  await createStream(cluster.first, "stamped");
  const record = { seq: 17, key: "k", headers: [], body: "a" };
  await postBatch("stamped", [
    { ...record, timestamp: NOON_MS },
    { ...record, timestamp: NOON_MS, event_time: NOON_MS + 1 },
    { ...record, timestamp: NOON_MS + 2, event_time: null },
  ]);
  const stream = client.stream("/stamped");
  const withOwnTimes = [
    { ...record, timestampMs: NOON_MS + 3 },
    { ...record, timestampMs: NOON_MS, eventTimeMs: NOON_MS + 4 },
  ];
  await stream.append(withOwnTimes);
  await stream.append("without a time");
  const { records } = await stream.read();
  await stream.append(records.slice(-1));
  expect(await timesOf("stamped")).toEqual([...[0, 1, 2, 3, 4].map((ms) => NOON_MS + ms), undefined, records.at(-1)?.timestampMs]);
});

test("the settings for Kafka's timestamps apply", async () => {
  await createStream(cluster.first, "limited", { "pico-partitions": "4" });
  const topic = client.topic("/limited");
  const tomorrowMs = Date.now() + DAY_MS;
  const records = [..."abcdef"].map((key) => ({ key, body: "", eventTimeMs: key === "f" ? tomorrowMs : NOON_MS }));
  await expect(topic.append(records)).rejects.toThrow("of record 5 is more than 3600000 ms ahead");
  expect(await timesOf("limited")).toEqual([]);
  await topic.updateSettings({ kafkaTimestampAheadMs: 2 * DAY_MS });
  await topic.append(records.slice(5));
  await topic.updateSettings({ kafkaTimestampType: "LogAppendTime" });
  await topic.append(records.slice(5));
  expect(await timesOf("limited")).toEqual([tomorrowMs, undefined]);
});

test.each([
  ["refusing-stream", {}],
  ["refusing-topic", { "pico-partitions": "2" }],
])("an append is refused with the remedy if a part of it would be ignored: %s", async (name, shape) => {
  await createStream(cluster.first, name, shape);
  const refusals: [Promise<Response>, string][] = [
    [post(`${name}?key=a`, "a"), "send the header Pico-Key"],
    [post(`${name}?event_time=${NOON}`, "a"), "send the header Pico-Event-Time"],
    [post(name, "a", { "pico-timestamp": String(NOON_MS) }), "send the header Pico-Event-Time"],
    [post(name, "a", { "x-pico-key": "a" }), "send the header Pico-Key"],
    [post(name, "a", { "pico-evnet-time": NOON }), "send the header Pico-Event-Time"],
    [post(name, "a", { "pico-header-source": "shop" }), "send a JSON batch"],
    [post(name, "a", { "pico-event-time": "20240301" }), "looks like a date"],
    [postBatch(name, [{ body: "a" }], { "pico-key": "a" }), "put the key in each record"],
    [postBatch(name, [{ body: "a" }], { "pico-event-time": NOON }), "put the event time in each record"],
    [postBatch(name, [{ body: "a" }, { body: "b", event_time: "2024-03-01T12:00:00" }]), "records[1].event_time"],
    [fetch(`${cluster.first.http.durableStreams}/${name}?key=a`, { method: "POST", body: "a" }), "to the Pico listener"],
  ];
  for (const [pending, remedy] of refusals) {
    const response = await pending;
    expect([response.status, await response.text()]).toEqual([400, expect.stringContaining(remedy)]);
  }
  expect(await timesOf(name)).toEqual([]);
  expect((await post(`${name}?source=shop`, "a", { "x-request-id": "7", "x-timestamp": "7" })).status).toBe(200);
});

test("the client refuses a time under another name, and where it cannot be stored", async () => {
  const stream = client.stream("/never-created");
  const loose = (value: object) => value as never;
  await expect(stream.append(loose({ body: "a", timestampMs: NOON_MS }))).rejects.toThrow("its time in eventTimeMs");
  await expect(stream.append({ body: "a", eventTimeMs: 20_240_301 })).rejects.toThrow("looks like a date");
  await expect(stream.append({ body: "a", eventTimeMs: new Date("soon") })).rejects.toThrow("is not a time");
  await expect(stream.append("a", loose({ eventTimeMs: NOON_MS }))).rejects.toThrow("would not be stored");
  await expect(stream.append("a", loose({ partitionKey: "a" }))).rejects.toThrow('no option "partitionKey"');
  await expect(stream.appendJson({}, loose({ eventTime: NOON_MS }))).rejects.toThrow('no option "eventTime"');
  await expect(stream.appendJson({}, { eventTimeMs: () => undefined as never })).rejects.toThrow("returned undefined");
  await expect(stream.appendPayload(new Blob(["a"]), loose({ eventTimeMs: NOON_MS }))).rejects.toThrow("would not be stored");
  expect(() => stream.outboxStatement(loose({ body: "a", eventTimeMs: NOON_MS }))).toThrow("the outbox cannot hold");
});

test.each(["stream", "topic"] as const)("the JSON producer of a %s takes a signal beside a value's fields", async (kind) => {
  await createStream(cluster.first, `signal-${kind}`);
  const producer = client[kind](`/signal-${kind}`).jsonProducer({ id: "p" });
  const { signal } = new AbortController();
  await producer.write(1, { signal });
  await producer.append(2, { eventTimeMs: NOON_MS, signal });
  await producer.close();
  expect(await timesOf(`signal-${kind}`)).toEqual([undefined, NOON_MS]);
});

test.each(["stream", "topic"] as const)("a producer of a %s rejects only the record whose time is in the future", async (kind) => {
  const name = `clock-${kind}`;
  await createStream(cluster.first, name);
  const handle = client[kind](`/${name}`);
  const tomorrowMs = Date.now() + DAY_MS;
  const records = handle.producer({ id: "records" });
  await records.write({ body: "before", eventTimeMs: NOON_MS });
  await expect(records.write({ body: "wrong clock", eventTimeMs: tomorrowMs })).rejects.toThrow("eventTimeAheadMsMax");
  await records.close();
  const values = handle.jsonProducer({ id: "values", eventTimeMs: (timeMs: number) => timeMs });
  await expect(values.append(tomorrowMs)).rejects.toMatchObject({ code: "bad_request" });
  await values.write(NOON_MS + 1);
  await values.close();

  await handle.updateSettings({ kafkaTimestampAheadMs: 2 * DAY_MS });
  const forecasts = handle.producer({ id: "forecasts", eventTimeAheadMsMax: 2 * DAY_MS });
  await forecasts.write({ body: "forecast", eventTimeMs: tomorrowMs });
  await forecasts.close();
  expect(await timesOf(name)).toEqual([NOON_MS, NOON_MS + 1, tomorrowMs]);
});

test("the client does not take a record with its own seq for one that was read", async () => {
  await createStream(cluster.first, "own-seq");
  const stream = client.stream("/own-seq");
  for (const time of [{}, { timestamp: NOON_MS }, { timestampMs: NOON_MS }, { eventTimeMs: NOON_MS / 1000 }]) {
    await expect(stream.append({ key: "d1", seq: 17, ...time, body: "x" } as never)).rejects.toThrow("would not be stored");
  }
  await stream.append({ body: "a", eventTimeMs: new Date(2024) });
  await stream.append((await stream.read()).records.map((record) => ({ ...record, body: "changed" })));
  expect(await timesOf("own-seq")).toEqual([2024, 2024]);
});

test.each(["pico", "durableStreams"] as const)("what the sender of a webhook adds is ignored: %s", async (listener) => {
  const name = `hooks-${listener}`;
  const headers = { "content-type": "text/plain", "x-event-time": NOON };
  await createStream(cluster.first, name, { "content-type": "text/plain" });
  const send = (query: string) => fetch(`${cluster.first.http[listener]}/${name}?${query}`, { method: "POST", body: "a", headers });
  expect((await send("timestamp=1709294400&sign=abc&time=1&create_time=1&idempotency_key=a&routing_key=a")).ok).toBe(true);
  expect((await send("pico_timestamp=1709294400")).status).toBe(400);
  expect(await timesOf(name)).toEqual([undefined]);
});

test("a job is refused if a misnamed header would be ignored", async () => {
  await client.queue("misnamed").create();
  const remedies = { "pico-timestamp": "append the job to the queue's source", "pico-delay": '"delayMs"', "pico-header-a": '"headers"' };
  for (const [header, remedy] of Object.entries(remedies)) {
    const response = await post("_sys/queues/misnamed/messages", '{"body":"a"}', { [header]: "1" });
    expect([response.status, await response.json()]).toMatchObject([400, { message: expect.stringContaining(remedy) }]);
  }
});
