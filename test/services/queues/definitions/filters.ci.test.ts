/** The filters of the lists of jobs and dead letters. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { DEAD_LETTER_QUEUE_LABEL } from "../../../../src/wire/queue-settings.ts";
import { MemoryNode } from "../../../support/memory-node.ts";
import { AUTH, issue, ok, ROOT } from "../../auth/secure-cluster.ts";
import { HOUR_MS, PayloadCluster } from "../../payloads/payload-cluster.ts";
import { JobRequests } from "../job-requests.ts";
import { bodiesOf } from "../queue-requests.ts";

setDefaultTimeout(120_000);

const order = (number: number): string => JSON.stringify({ order: number, shop: number % 10 });
const orders = (count: number): string[] => Array.from({ length: count }, (_, at) => order(at));
const headersOf = (values: object) => Object.entries(values).map(([name, value]) => ({ name, value }));

async function pagesOf(queue: JobRequests, path: string) {
  const pages = [];
  for (let cursor = ""; cursor !== undefined; cursor = pages.at(-1).next) pages.push(await queue.call("GET", `${path}&cursor=${cursor}`));
  return pages;
}

async function find(queue: JobRequests, query: string): Promise<string[]> {
  return (await pagesOf(queue, `/messages?${query}`)).flatMap(({ messages }) => bodiesOf(messages));
}

test("each filter finds a job while it is ready, leased, asleep and dead, and a job must match all of them", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  await queue.post({ body: order(4711), id: "first", key: "anna", headers: headersOf({ region: "eu", gift: "yes" }) });
  await queue.post({ body: order(12), id: "second", key: "ben", headers: headersOf({ region: "us" }) });
  const check = async (state: string) => {
    for (const filter of ["id=first", "key=anna", "text=ANN", "header=region=eu", "header=gift", "where=.order=4711&where=.shop=1"]) {
      expect(await find(queue, `state=${state}&${filter}`)).toEqual([order(4711)]);
      expect(await find(queue, `state=${state}&${filter}&header=region=us`)).toEqual([]);
    }
  };
  await check("ready");
  const leased = await queue.receive();
  await check("leased");
  await queue.settle({ snooze: leased.map(({ receipt }) => ({ receipt, delayMs: HOUR_MS })) });
  await check("delayed");
  for (const { ref } of leased) await queue.call("POST", `/messages/${ref}/retry`);
  await queue.rejectAll();
  await check("dead");
  expect(await queue.call("GET", "/dead?id=second")).toMatchObject({ messages: [{ key: "ben" }], filtered: true, scanned: 2, skipped: 0 });
  expect(Object.keys(await queue.call("GET", "/dead?unknown=1"))).toEqual(["messages"]);
  await queue.call("POST", "/redrive");
  await check("ready");
});

test("text finds the id and the unique name that a sender chose, but nothing that was generated", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  const parent = "abc-0-4711-1798677346061";
  await queue.sendAll([
    { body: "due", headers: headersOf({ "pico-deliver-at": "4711" }) },
    { body: "child", headers: headersOf({ "pico-parent": parent, "pico-message-id": `${parent} 0a4711b4711c resize 0` }) },
  ]);
  await queue.post({ body: "named", id: "order-4711" });
  await queue.post({ body: "single", unique: "order-4711" });
  expect(await find(queue, "text=4711")).toEqual(["named", "single"]);
  expect(await find(queue, "text=pico")).toEqual([]);
  expect(await find(queue, "text=child&header=pico-parent")).toEqual(["child"]);
});

test("a status code does not find a dead letter by its trace, but the trace's id does", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  const traceId = "4bf92f3577b34da6a3ce503d0e0e4736";
  await queue.sendAll([{ body: "traced", headers: headersOf({ traceparent: `00-${traceId}-00f067aa0ba902b7-01` }) }, { body: "got 503" }]);
  await queue.rejectAll();
  expect(await find(queue, "state=dead&text=503")).toEqual(["got 503"]);
  expect(await find(queue, `state=dead&text=${traceId}`)).toEqual(["traced"]);
  expect(await find(queue, "state=dead&header=traceparent")).toEqual(["traced"]);
});

test("text finds the last error while a job is delayed, ready, leased and dead", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  await queue.sendAll(["wanted", "other"]);
  const [wanted, other] = await queue.receive();
  await queue.settle({ retry: [{ receipt: wanted.receipt, error: "Card declined", delayMs: HOUR_MS }] });
  expect(await find(queue, "state=delayed&text=card")).toEqual(["wanted"]);
  await queue.call("POST", `/messages/${wanted.ref}/retry`);
  expect(await find(queue, "state=ready&text=card")).toEqual(["wanted"]);
  const [again] = await queue.receive();
  expect(await find(queue, "state=leased&text=card")).toEqual(["wanted"]);
  await queue.settle({
    reject: [
      { receipt: again.receipt, error: "Card expired" },
      { receipt: other.receipt, error: "bad" },
    ],
  });
  expect(await find(queue, "state=dead&text=expired")).toEqual(["wanted"]);
  expect(bodiesOf((await queue.call("GET", "/dead?text=expired")).messages)).toEqual(["wanted"]);
  expect(await find(queue, "state=dead&text=declined")).toEqual([]);
});

test("id finds an SQS MessageId, also beside a deduplication id", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  await queue.sendAll([
    { body: "standard", headers: headersOf({ "sqs:id": "first" }) },
    { body: "fifo", headers: headersOf({ "sqs:id": "second", "pico-message-id": "order-7" }) },
  ]);
  expect(await find(queue, "id=first")).toEqual(["standard"]);
  expect(await find(queue, "id=second")).toEqual(["fifo"]);
  expect(await find(queue, "text=second")).toEqual(["fifo"]);
  expect(await find(queue, "text=sec")).toEqual([]);
});

test("id finds a job in a dead-letter queue and after each move, but not a job that has only inherited its headers", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, { deadLetters: "/failed", labels: { [DEAD_LETTER_QUEUE_LABEL]: "failed" } });
  const failed = new JobRequests(cluster, queue.node, "failed");
  await failed.call("PUT", "");
  await queue.post({ body: "wanted", id: "first" });
  await queue.sendAll([{ body: "child", headers: headersOf({ "pico-message-id": "other", "pico-first-message-id": "first" }) }]);
  for (let moves = 0; moves < 2; moves++) {
    await queue.rejectAll();
    expect(await find(queue, "state=dead&id=first")).toEqual(["wanted"]);
    expect(await find(failed, "id=first")).toEqual(["wanted"]);
    await queue.call("POST", "/redrive");
    expect(await find(queue, "id=first")).toEqual(["wanted"]);
  }
});

test.each([1, 3, 100])("with limit %d, no page has more matches, and each match comes once", async (limit) => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  await queue.sendAll(orders(60));
  for (const state of ["ready", "dead"]) {
    const pages = await pagesOf(queue, `/messages?state=${state}&limit=${limit}&where=.shop>5`);
    expect(pages.flatMap(({ messages }) => bodiesOf(messages))).toEqual(orders(60).filter((_, at) => at % 10 > 5));
    expect(pages.filter(({ messages }) => messages.length > limit)).toEqual([]);
    expect(pages.at(-1).scanned).toBe(60);
    await queue.rejectAll();
  }
});

test("a filter reaches the end of the unread backlog in several requests, through any node", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  for (let batch = 0; batch < 4; batch++) await queue.sendAll(Array(5000).fill("other"));
  await queue.post({ body: "due", key: "last" });
  await queue.post({ body: "later", key: "last", delayMs: HOUR_MS });
  const pages = await pagesOf(new JobRequests(cluster, await cluster.start(2)), "/messages?key=last");
  expect(pages[0]).toMatchObject({ messages: [], filtered: true });
  expect(pages.at(-1)).toMatchObject({ messages: [{ body: "due" }], scanned: 20_001 });
  expect(await find(queue, "state=delayed&key=last")).toEqual(["later"]);
});

test("the jobs that could not be read are counted over all pages", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  await queue.sendAll(["plain", order(1), "plain", order(11), order(21)]);
  await queue.node.store(queue.source, order(31));
  const pages = await pagesOf(queue, "/messages?where=.shop=1&limit=1");
  const omissions = [
    { reason: "not_json", count: 2, message: expect.stringContaining("skipped 2 records") },
    { reason: "payload", count: 1 },
  ];
  expect(pages.at(-1)).toMatchObject({ scanned: 6, skipped: 3, omissions });
  expect(await queue.call("GET", "/messages?where=.shop=1&id=other")).toMatchObject({ scanned: 6, skipped: 0 });
  expect(await queue.errorOf("GET", `/messages?cursor=${pages[0].next}`)).toStartWith("400 parameter cursor");
});

test("an empty or mistyped filter is refused", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  const problems = {
    "id=": "parameter id must be left out",
    key: "parameter key must be left out",
    "text=%20": "parameter text must be left out",
    "header==eu": "parameter header must be a name",
    "where=": "invalid condition",
    "where=shop=7": "invalid condition",
    "where=.shop!=": "parameter where must be a condition with a value",
    'where=.name~""': "parameter where must be a condition with a value",
    "key=a&wher=.shop=7": 'unknown parameter "wher"',
    "text=a&text=b": "parameter text is given more than once",
    "key=a&cursor=1-2": "parameter cursor",
  };
  for (const [query, problem] of Object.entries(problems)) {
    for (const list of ["/messages", "/dead"]) expect(await queue.errorOf("GET", `${list}?${query}`)).toStartWith(`400 ${problem}`);
  }
  expect(await queue.errorOf("GET", "/messages?state=done&id=a")).toMatch(/^400 .* use GET \/finished/);
});

test("a token needs view, and pays for the jobs that do not match", async () => {
  await using node = await MemoryNode.start({ auth: AUTH });
  const url = `${node.pico}/_sys/queues/jobs`;
  await ok(ROOT, url, { method: "PUT" });
  for (const body of ["x".repeat(500_000), "y"]) await ok(ROOT, `${node.pico}/jobs`, { method: "POST", body });
  const scope = { audiences: ["pico"], streams: [{ prefix: "/" }] };
  const writer = await issue(node, { ...scope, ops: ["append"] }, "writer");
  const viewer = await issue(node, { ...scope, ops: ["view"], limits: { readBytesPerSec: 1024 } }, "viewer");
  const list = (token: string) => fetch(`${url}/messages?text=y&limit=1`, { headers: { authorization: `Bearer ${token}` } });
  expect((await list(writer)).status).toBe(403);
  expect(await (await list(viewer)).json()).toMatchObject({ messages: [], scanned: 1 });
  expect((await list(viewer)).status).toBe(429);
});
