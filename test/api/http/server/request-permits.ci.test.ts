/** What a crowd of requests may build together on a node with little memory. */

import { afterAll, expect, spyOn, test } from "bun:test";
import { SharedAppend } from "../../../../src/api/http/pipeline/shared-append.ts";
import { openExchange } from "../../../../src/api/http/server/exchange.ts";
import { RequestBodies } from "../../../../src/api/http/server/request-body.ts";
import { jsonWorkBytes, RECORD_BYTES, RequestPermits, withPermit } from "../../../../src/api/http/server/request-permits.ts";
import { LEAST_BUDGETS } from "../../../../src/domain/memory/memory-budgets.ts";
import { ResponseBudget } from "../../../../src/domain/memory/response-budget.ts";
import { CROWDED_PAGE_BYTES, SmallResponses } from "../../../../src/domain/memory/small-responses.ts";
import { Engine } from "../../../../src/engine/engine.ts";
import { FairSemaphore } from "../../../../src/lib/async/fair-semaphore.ts";
import { WorkPermits } from "../../../../src/lib/async/work-permits.ts";
import { unavailable } from "../../../../src/lib/errors.ts";
import { KIB, MIB } from "../../../../src/lib/units.ts";
import { Subscriptions } from "../../../../src/services/subscriptions/service/subscriptions.ts";
import { TopicReader } from "../../../../src/services/topics/read/reader.ts";
import { Dispatcher } from "../../../../src/services/topics/segments/dispatcher.ts";
import { AUTH, ok, ROOT, sign } from "../../../services/auth/secure-cluster.ts";
import { encodeAppendEntries } from "../../../support/append-entries.ts";
import { eventually } from "../../../support/eventually.ts";
import { ManualClock } from "../../../support/manual-clock.ts";
import { ManualMemory } from "../../../support/manual-memory.ts";
import { MemoryNode } from "../../../support/memory-node.ts";
import { SubscriptionRequests } from "../../../support/subscription-requests.ts";
import { RawSqsClient } from "../../sqs/support/raw-client.ts";

const WIDTH = 200;
const RECORD = { key: null, headers: [], body: Uint8Array.of(1) };
const BATCH = { "content-type": "application/vnd.picomq.batch+json" };

const node = await MemoryNode.startWithPressure(new ManualMemory(), {
  memoryLimit: { bytes: 256 * MIB, source: "flag" },
  routing: "proxy",
  sqs: { listen: { host: "127.0.0.1", port: 0 } },
});
afterAll(() => node[Symbol.asyncDispose]());
const sqs = new RawSqsClient(node.sqs ?? "");

function send(method: string, path: string, body?: object, headers: Record<string, string> = {}): Promise<Response> {
  return fetch(`${node.pico}${path}`, { method, headers, body: body instanceof Uint8Array ? body : body && JSON.stringify(body) });
}

const times = <Item>(make: (at: number) => Item): Item[] => Array.from({ length: WIDTH }, (_, at) => make(at));
const wideWait = (name: string, waitMs: number) => ({ streams: [{ name, positions: times((at) => [at, 0]) }], waitMs });

await send("PUT", "/plain");
await send("PUT", "/topic", undefined, { "pico-partitions": "4" });
await send("PUT", "/idle", undefined, { "pico-partitions": String(WIDTH) });
await send("PUT", "/_sys/queues/jobs", {});
await send("POST", "/_sys/queues/jobs/messages", { body: "x" });
const { receipt } = (await (await send("POST", "/_sys/queues/jobs/receive", {})).json()).messages[0];
await send("PUT", "/text", undefined, { "content-type": "text/plain" });
await send("POST", "/text", { records: times(() => ({ body: "x".repeat(KIB) })) }, BATCH);

function exchangeOf(length: number, permits: RequestPermits | null = null) {
  const headers = { "content-length": String(length) };
  return openExchange(new Request("http://localhost/", { method: "POST", headers, body: new Uint8Array(length) }), null, permits);
}

/** Makes every permit wait until `open` is called, as if a crowd were ahead. */
function closeLines() {
  const opened = Promise.withResolvers<void>();
  const { acquire } = WorkPermits.prototype;
  const spy = spyOn(WorkPermits.prototype, "acquire").mockImplementation(function (this: WorkPermits, ...rest) {
    return opened.promise.then(() => acquire.apply(this, rest));
  });
  return { calls: spy.mock.calls, open: opened.resolve, [Symbol.dispose]: () => spy.mockRestore() };
}

const COSTLY_REQUESTS: Record<string, () => Promise<Response>> = {
  "a batch for a topic": () => send("POST", "/topic", { records: times((at) => ({ key: `k${at}`, body: "x" })) }, BATCH),
  "an append to many streams": () =>
    send("POST", "/_sys/append", encodeAppendEntries(times(() => ({ path: "/plain", records: [RECORD] })))),
  "a wait for many partitions": () => send("POST", "/_sys/wait", wideWait("/idle", 0)),
  "a wide settlement": () => send("POST", "/_sys/queues/jobs/settle", { ack: times(() => receipt) }),
  "a list of streams": () => send("GET", "/"),
  "a topic's layout": () => send("GET", "/_sys/topics/idle"),
  "a report of the admin API": () => fetch(`${node.admin}/admin/cluster`),
  "a list of SQS": () => fetch(`${node.sqs}/?Action=ListQueues`),
};

test.each(Object.entries(COSTLY_REQUESTS))("%s waits for a permit, and is then served", async (_, request) => {
  using lines = closeLines();
  let status = 0;
  const responding = request().then((response) => {
    status = response.status;
  });
  await eventually(() => lines.calls.length > 0);
  await send("GET", "/_sys/ready");
  expect(status).toBe(0);
  lines.open();
  await responding;
  expect(status).toBe(200);
});

test("small appends, settlements, commits and probes need no permit", async () => {
  const queue = await sqs.createQueue("prompt");
  await queue.send("a");
  const [{ ReceiptHandle } = {}] = await queue.receive();
  await send("PUT", "/_groups/readers/offsets", { offsets: { "/plain": { position: 0 } } });
  using lines = closeLines();
  const responses = await Promise.all([
    send("POST", "/plain", {}),
    send("POST", "/_sys/queues/jobs/messages", { body: JSON.stringify(times((at) => at)) }),
    send("POST", "/_sys/queues/jobs/settle", { ack: [receipt] }),
    send("PUT", "/_groups/readers/offsets", { offsets: { "/plain": { position: 0 } } }),
    send("GET", "/_sys/ready"),
    fetch(`${node.admin}/ready`),
  ]);
  await queue.call("ChangeMessageVisibility", { ReceiptHandle, VisibilityTimeout: 60 });
  await queue.call("DeleteMessage", { ReceiptHandle });
  expect(responses.filter(({ ok }) => !ok)).toEqual([]);
  expect(lines.calls).toEqual([]);
});

test("batches for a frozen owner stop being decoded although their permits have expired, and other appends go on", async () => {
  const recordCount = 8000;
  const batchCount = 12;
  await send("PUT", "/frozen", undefined, { "pico-partitions": "2" });
  const batch = { records: Array.from({ length: recordCount }, () => ({ body: "x" })) };
  using _expired = spyOn(WorkPermits.prototype, "acquire").mockReturnValue({ resize: () => {}, release: () => {} });
  using arrivals = spyOn(FairSemaphore.prototype, "acquire");
  const thawed = Promise.withResolvers<void>();
  let heldCount = 0;
  const { send: dispatch } = Dispatcher.prototype;
  using _owner = spyOn(Dispatcher.prototype, "send").mockImplementation(async function (this: Dispatcher, operation, request, ...rest) {
    if (operation === "append" && request.parts[0].records.length === recordCount) {
      heldCount += 1;
      await thawed.promise;
    }
    return dispatch.call(this, operation, request, ...rest);
  });
  const responses = Array.from({ length: batchCount }, () => send("POST", "/frozen", batch, BATCH));
  const fittingCount = Math.floor(LEAST_BUDGETS.waitingRequestsBytes / 2 / (recordCount * RECORD_BYTES));
  await eventually(() => heldCount > fittingCount || (heldCount === fittingCount && arrivals.mock.calls.length === batchCount));

  expect((await send("POST", "/topic", { records: times(() => ({ body: "x" })) }, BATCH)).status).toBe(200);
  expect((await send("POST", "/frozen", { records: [{ body: "small" }] }, BATCH)).status).toBe(200);
  const decodedCount = heldCount;
  thawed.resolve();
  expect((await Promise.all(responses)).map(({ status }) => status)).toEqual(Array(batchCount).fill(200));
  expect(decodedCount).toBe(fittingCount);
});

test("Durable Streams' arrays for a frozen owner stop being decoded if a subject makes an object of each value", async () => {
  const recordCount = 8000;
  const requestCount = 12;
  await using secure = await MemoryNode.startWithPressure(new ManualMemory(), {
    memoryLimit: { bytes: 256 * MIB, source: "flag" },
    auth: AUTH,
  });
  await ok(ROOT, `${secure.pico}/frozen`, { method: "PUT", headers: { "pico-partitions": "2", "content-type": "application/json" } });
  const token = await sign(secure, ROOT, { streams: [{ exact: "/frozen" }], ops: ["append"], subject: "ada" });
  using arrivals = spyOn(FairSemaphore.prototype, "acquire");
  const thawed = Promise.withResolvers<void>();
  let heldCount = 0;
  const { send: dispatch } = Dispatcher.prototype;
  using _owner = spyOn(Dispatcher.prototype, "send").mockImplementation(async function (this: Dispatcher, operation, ...rest) {
    if (operation === "append") {
      heldCount += 1;
      await thawed.promise;
    }
    return dispatch.call(this, operation, ...rest);
  });
  const headers = { authorization: `Bearer ${token}`, "content-type": "application/json" };
  const request = { method: "POST", headers, body: JSON.stringify(Array(recordCount).fill("value")) };
  const responses = Array.from({ length: requestCount }, () => fetch(`${secure.durableStreams}/frozen`, request));
  const fittingCount = Math.floor(LEAST_BUDGETS.waitingRequestsBytes / 2 / (recordCount * RECORD_BYTES));
  await eventually(() => heldCount > fittingCount || (heldCount === fittingCount && arrivals.mock.calls.length === requestCount));

  const decodedCount = heldCount;
  thawed.resolve();
  expect((await Promise.all(responses)).map(({ status }) => status)).toEqual(Array(requestCount).fill(204));
  expect(decodedCount).toBe(fittingCount);
});

test("shared appends that may be forwarded to a frozen owner stop being decoded although their permits have expired", async () => {
  const requestCount = 70;
  const body = encodeAppendEntries(times(() => ({ path: "/plain", records: [RECORD] })));
  using _expired = spyOn(WorkPermits.prototype, "acquire").mockReturnValue({ resize: () => {}, release: () => {} });
  using arrivals = spyOn(FairSemaphore.prototype, "acquire");
  const thawed = Promise.withResolvers<void>();
  using owner = spyOn(SharedAppend.prototype, "serve").mockImplementation(async (_, onParsed) => {
    onParsed?.(WIDTH);
    await thawed.promise;
    return [];
  });
  const responses = Array.from({ length: requestCount }, () => send("POST", "/_sys/append", body));
  await eventually(() => Math.max(arrivals.mock.calls.length, owner.mock.calls.length) === requestCount);

  expect((await send("POST", "/topic", { records: times(() => ({ body: "x" })) }, BATCH)).status).toBe(200);
  const decodedCount = owner.mock.calls.length;
  thawed.resolve();
  expect((await Promise.all(responses)).map(({ status }) => status)).toEqual(Array(requestCount).fill(200));
  expect(decodedCount).toBeLessThan(requestCount);
});

test("a worker's request to SQS does not wait for the upload backlog although its length is unknown", async () => {
  using waits = spyOn(Engine.prototype, "waitForBacklog");
  const headers = { "x-amz-target": "AmazonSQS.DeleteMessage", "content-type": "application/x-amz-json-1.0" };
  async function* chunks(): AsyncGenerator<string> {
    yield "{";
    yield "}";
  }
  expect((await fetch(`${node.sqs}/`, { method: "POST", headers, body: chunks() })).status).toBe(400);
  expect(waits).not.toHaveBeenCalled();
});

test("a small job waits for the upload backlog, like a small append", async () => {
  using waits = spyOn(Engine.prototype, "waitForBacklog");
  const job = { body: "x" };
  expect((await send("POST", "/_sys/queues/jobs/messages", job)).status).toBe(201);
  expect(waits.mock.calls).toEqual([[JSON.stringify(job).length]]);
});

test("a small message of SQS waits for the upload backlog, unlike its receive, its extension and its delete", async () => {
  const queue = await sqs.createQueue("patient");
  using waits = spyOn(Engine.prototype, "waitForBacklog");
  await queue.send("a");
  expect(waits).toHaveBeenCalledTimes(1);
  const [{ ReceiptHandle } = {}] = await queue.receive({ WaitTimeSeconds: 20 });
  await queue.call("ChangeMessageVisibility", { ReceiptHandle, VisibilityTimeout: 60 });
  await queue.call("DeleteMessage", { ReceiptHandle });
  expect(waits).toHaveBeenCalledTimes(1);
});

test("the acks, callbacks and releases of a subscription need no permit", async () => {
  const requests = new SubscriptionRequests(node.durableStreams);
  await requests.createPullWake();
  await requests.stream("PUT", "events/a", [1]);
  const { wake_id, generation, token } = await requests.claim();
  using lines = closeLines();
  lines.open();
  const statuses: number[] = [];
  for (const action of ["/ack", "/callback", "/release"]) {
    statuses.push((await requests.send("POST", action, { wake_id, generation }, { authorization: `Bearer ${token}` })).status);
  }
  expect([statuses, lines.calls.length]).toEqual([[200, 200, 204], 0]);
});

test("a claim returns its permit before it waits for the subscription", async () => {
  const requests = new SubscriptionRequests(node.durableStreams);
  await requests.createPullWake();
  const events: string[] = [];
  using _permits = spyOn(WorkPermits.prototype, "acquire").mockReturnValue({ resize: () => {}, release: () => events.push("release") });
  const { claim } = Subscriptions.prototype;
  using _claims = spyOn(Subscriptions.prototype, "claim").mockImplementation(function (this: Subscriptions, ...rest) {
    events.push("claim");
    return claim.apply(this, rest);
  });
  expect((await requests.send("POST", "/claim", { worker: "w" })).status).toBe(409);
  expect(events).toEqual(["release", "claim"]);
});

test("a small settlement is read however full the budget for bodies is", async () => {
  const bodies = new RequestBodies(MIB, { bytesInFlightMax: MIB });
  await bodies.read({ ...exchangeOf(MIB + MIB / 8), traffic: "settle" }, MIB);
  const read = async (traffic: "settle" | "append", length: number) => bodies.read({ ...exchangeOf(length), traffic });
  expect(await read("settle", KIB)).toHaveLength(KIB);
  await expect(read("settle", 32 * KIB)).rejects.toMatchObject({ code: "unavailable" });
  await expect(read("append", KIB)).rejects.toMatchObject({ code: "unavailable" });
});

test("a topic's event stream drops a first page that has no room, and reads it again", async () => {
  await send("PUT", "/late", undefined, { "pico-partitions": "2" });
  await send("POST", "/late", { records: [{ body: "first" }] }, BATCH);
  using reads = spyOn(TopicReader.prototype, "read");
  using _full = spyOn(ResponseBudget.prototype, "reserve").mockImplementationOnce(() => {
    throw unavailable("no room");
  });
  const reader = (await send("GET", "/late?live=sse")).body?.getReader();
  expect(Buffer.from((await reader?.read())?.value ?? []).toString()).toContain('"body":"first"');
  await reader?.cancel();
  expect(reads.mock.calls.map(([{ from }]) => from)).toEqual(["start", "start"]);
});

test("wide polls wait only as far as their budget goes, and narrow ones always", () => {
  const permits = new RequestPermits(new ManualClock(), { ...LEAST_BUDGETS, waitingRequestsBytes: 170 * KIB });
  const [wide, narrow] = [wideWait("/idle", 0), { max: 10 }].map((body) => Buffer.from(JSON.stringify(body)));
  const rooms = [wide, wide, wide, narrow].map((body) => permits.reserveWait(body ?? null));
  expect(rooms.map((room) => room !== null)).toEqual([true, true, false, true]);
  rooms[0]?.[Symbol.dispose]();
  expect(permits.reserveWait(wide ?? null, "short")).toBeNull();
  expect(permits.reserveWait(wide ?? null)).not.toBeNull();
});

test("a poll without room to wait gets what is ready at once, and otherwise an empty response after a pause", async () => {
  using _full = spyOn(RequestPermits.prototype, "reserveWait").mockReturnValue(null);
  using pause = spyOn(RequestPermits.prototype, "pause").mockResolvedValue();
  const ready = await send("POST", "/_sys/wait", { streams: [{ name: "/text", positions: [[0, 0]] }], waitMs: 20_000 });
  expect([await ready.json(), pause.mock.calls.length]).toEqual([{ ready: [{ name: "/text", segments: [0] }] }, 0]);
  const idle = await send("POST", "/_sys/wait", wideWait("/idle", 20_000));
  expect([await idle.json(), pause.mock.calls.length]).toEqual([{ ready: [] }, 1]);
});

test("a receive without room even to look settles its jobs and leases none, and gets 503 if it would not wait", async () => {
  await send("PUT", "/_sys/queues/crowded", {});
  for (const body of ["a", "b"]) await send("POST", "/_sys/queues/crowded/messages", { body });
  const receive = (others: object) => send("POST", "/_sys/receive", { queues: ["crowded"], ...others });
  const [first] = (await (await receive({})).json()).messages;
  using _noWait = spyOn(RequestPermits.prototype, "reserveWait").mockReturnValue(null);
  using noLook = spyOn(RequestPermits.prototype, "reserveLook").mockReturnValue(null);
  using _pause = spyOn(RequestPermits.prototype, "pause").mockResolvedValue();
  expect(await (await receive({ ack: [first.receipt] })).json()).toEqual({ messages: [], stale: [], failed: [] });
  expect((await (await receive({ waitMs: 5000 })).json()).messages).toEqual([]);
  expect((await receive({})).status).toBe(503);
  noLook.mockRestore();
  expect(await (await receive({ ack: [first.receipt] })).json()).toMatchObject({ messages: [{ body: "b" }] });
});

test("pages are cut while many responses are unsent, also in an event stream", async () => {
  const countRecords = async (): Promise<number> => ((await (await send("GET", "/text?seq=0")).json()) as unknown[]).length;
  expect(await countRecords()).toBe(64);
  const isFull = Object.getOwnPropertyDescriptor(SmallResponses.prototype, "isFull") ?? {};
  Object.defineProperty(SmallResponses.prototype, "isFull", { get: () => true });
  try {
    expect(await countRecords()).toBe(CROWDED_PAGE_BYTES / KIB);
    let text = "";
    for await (const chunk of (await send("GET", "/text?seq=0&live=sse")).body ?? []) {
      text += Buffer.from(chunk).toString();
      if (text.includes('"up_to_date":true')) break;
    }
    const positions = Array.from(text.matchAll(/"next_seq":(\d+)/g), ([, next]) => Number(next));
    expect(positions).toEqual(Array.from({ length: WIDTH / 8 }, (_, at) => 8 * (at + 1)));
  } finally {
    Object.defineProperty(SmallResponses.prototype, "isFull", isFull);
  }
});

test("a crowd cuts only the bytes of a topic's pages, and those of an event stream only while it lasts", async () => {
  await send("PUT", "/cut", undefined, { "pico-partitions": "2" });
  await send("POST", "/cut", { records: times(() => ({ body: "x" })) }, BATCH);
  using reads = spyOn(TopicReader.prototype, "read");
  using cut = spyOn(ResponseBudget.prototype, "cutIfCrowded").mockImplementation((bytes) => Math.min(bytes, CROWDED_PAGE_BYTES));
  expect(await (await send("GET", "/cut")).json()).toHaveLength(WIDTH);

  const events = await send("GET", "/cut?live=sse");
  expect(reads.mock.lastCall?.[0].bytesMax).toBe(CROWDED_PAGE_BYTES);
  cut.mockImplementation((bytes) => bytes);
  await send("POST", "/cut", { records: [{ body: "later" }] }, BATCH);
  for await (const chunk of events.body ?? []) if (Buffer.from(chunk).includes("later")) break;
  expect(reads.mock.lastCall?.[0].bytesMax).toBe(64 * KIB);
});

test("a receive of SQS without room for its response is repeated, and costs the message no attempt", async () => {
  const queue = await sqs.createQueue("large");
  await queue.send("x".repeat(100 * KIB));
  using reserve = spyOn(ResponseBudget.prototype, "reserveUntil").mockImplementationOnce(() => {
    throw unavailable("no room");
  });
  expect(await queue.receive()).toMatchObject([{ Attributes: { ApproximateReceiveCount: "1" } }]);
  expect(reserve).toHaveBeenCalledTimes(2);
});

test("an append that has been stored is not rejected for the size of its response", async () => {
  await send("PUT", "/wide", undefined, { "pico-partitions": "1024" });
  using _full = spyOn(ResponseBudget.prototype, "check").mockImplementation(() => {
    throw unavailable("no room");
  });
  const response = await send(
    "POST",
    "/wide",
    { records: Array.from({ length: 10_000 }, (_, at) => ({ key: `k${at}`, body: "x" })) },
    BATCH,
  );
  expect([response.status, (await response.text()).length > 64 * KIB]).toEqual([200, true]);
}, 60_000);

test("forwarded requests do not wait for the permits of requests that may be waiting for their sender", () => {
  const permits = new RequestPermits(new ManualClock(), { ...LEAST_BUDGETS, requestWorkBytes: 4 * MIB });
  const forwarded = { reachedAt: null, basePath: "", allowOrigin: null };
  const served: string[] = [];
  for (const sender of ["client", "node"]) {
    for (let count = 0; count < 5; count++) {
      const exchange = { ...exchangeOf(0, permits), forwarded: sender === "node" ? forwarded : null };
      void withPermit(exchange, "append", MIB, () => served.push(sender));
    }
  }
  expect(served).toEqual([...Array(4).fill("client"), ...Array(4).fill("node")]);
});

/** Returns how many requests with these bodies are served at once. Each has the route that its key names. */
function countServed(bodiesByRoute: Record<string, readonly object[]>): number {
  const permits = new RequestPermits(new ManualClock(), LEAST_BUDGETS);
  let count = 0;
  for (const [route, bodies] of Object.entries(bodiesByRoute)) {
    for (const body of bodies) {
      const exchange = exchangeOf(0, permits);
      void withPermit(exchange, route, jsonWorkBytes(exchange, Buffer.from(JSON.stringify(body, null, 1))), () => count++);
    }
  }
  return count;
}

test.each(["result", "progress", "value"])("the values in a job's %s weigh little, unlike those after it", (field) => {
  const numbers = Array(1536).fill(0.5);
  const own = { [field]: { text: '"]}', numbers } };
  expect(countServed({ settle: Array(100).fill({ jobs: [own] }) })).toBe(100);
  expect(countServed({ settle: Array(100).fill({ ...own, ack: numbers }) })).toBeLessThan(12);
  expect(countServed({ settle: Array(100).fill({ jobs: [own, field, numbers] }) })).toBeLessThan(12);
});

test("a very wide request leaves room for other routes, but not for a second one", () => {
  const wide = { ack: Array(20_000).fill(0) };
  expect(countServed({ wide: [wide], other: Array(10).fill({ ack: times(() => 0) }) })).toBe(11);
  expect(countServed({ wide: [wide, wide] })).toBe(1);
});

test("a list of SQS needs room for its response", async () => {
  using _full = spyOn(ResponseBudget.prototype, "check").mockImplementation(() => {
    throw unavailable("no room");
  });
  expect((await fetch(`${node.sqs}/?Action=ListQueues`)).status).toBe(503);
});
