/** `pauseKey`, `resumeKey` and `keys`, with the values that handlers really pass. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { PicoClient, SnoozeError, unchecked } from "../../../src/client/index.ts";
import { QUEUE_DELAY_MS_MAX } from "../../../src/wire/queue-settings.ts";
import { useSharedNode } from "./typed/shared-node.ts";

setDefaultTimeout(120_000);

const HOUR_MS = 3_600_000;
const ODD_KEY = '<b>&"é/?\n';
const { client, url, newQueue } = useSharedNode();

const newFairQueue = (settings = {}) => newQueue({ body: unchecked<string>() }, { fair: true, leaseMs: HOUR_MS, ...settings });
const receiveBodies = async (queue) => (await queue.receive({ max: 10 })).map((job) => job.json()).sort();

/** Returns a handle of the queue that records the body of each request. */
function recording(name: string) {
  const bodies: unknown[] = [];
  const record = (target, init) => {
    bodies.push(JSON.parse(Buffer.from(init.body).toString()));
    return fetch(target, init);
  };
  return { bodies, queue: new PicoClient({ url: url(), seams: { fetch: record } }).queue(name) };
}

test("a paused key is listed, and its jobs wait until it is resumed", async () => {
  const queue = await newFairQueue();
  for (const body of ["a", "b"]) await queue.send(body, { key: ODD_KEY });
  await queue.send("other", { key: "globex" });

  const untilMs = await queue.pauseKey(ODD_KEY, HOUR_MS);
  expect(untilMs).toBeNumber();
  expect(await queue.pauseKey(ODD_KEY, 1000)).toBe(untilMs);
  expect(await receiveBodies(queue)).toEqual(["other"]);
  const paused = [{ key: ODD_KEY, untilMs }];
  expect(await queue.describe()).toMatchObject({ ready: 2, blocked: 2, pausedKeyCount: 1, pausedKeys: paused });
  expect(await queue.keys({ limit: 1 })).toEqual({
    backlogs: [{ key: ODD_KEY, waiting: 2, running: 0, pausedUntilMs: untilMs }],
    paused,
    pausedCount: 1,
    isComplete: true,
  });

  await queue.resumeKey(ODD_KEY);
  expect(await receiveBodies(queue)).toEqual(["a", "b"]);
  expect(await queue.keys()).toMatchObject({ paused: [], pausedCount: 0 });
});

test.each([
  ["is not UTF-8", Uint8Array.of(0xff, 0, 0xfe)],
  ["is too long to list", Buffer.from("k".repeat(5000))],
  ["is empty", new Uint8Array()],
])("a key that %s is paused by its bytes, and resumed by its listed text", async (_name, key) => {
  const queue = await newFairQueue();
  await queue.send("odd", { key });
  await queue.send("other", { key: "globex" });
  await queue.pauseKey(key, HOUR_MS);
  expect(await receiveBodies(queue)).toEqual(["other"]);
  await queue.resumeKey((await queue.keys()).paused[0].key);
  expect(await receiveBodies(queue)).toEqual(["odd"]);
});

test.each([
  [{ forMs: 1 }, "key is missing"],
  [{ key_b64: "not base64", forMs: 1 }, "key_b64 is not base64"],
])("the route refuses %j", async (body, message) => {
  const { name } = await newFairQueue();
  const response = await fetch(`${url()}/_sys/queues/${name}/pause-key`, { method: "POST", body: JSON.stringify(body) });
  expect([response.status, await response.text()]).toEqual([400, expect.stringContaining(message)]);
});

test("each key has its own rate", async () => {
  const queue = await newFairQueue({ keyRateMax: 1, keyRatePeriodMs: HOUR_MS });
  for (const key of ["acme", "acme", "globex"]) await queue.send(key, { key });
  expect(await receiveBodies(queue)).toEqual(["acme", "globex"]);
  expect(await queue.describe()).toMatchObject({ keyRateMax: 1, keyRatePeriodMs: HOUR_MS, blocked: 1 });
});

test("the length of a pause is rounded up, and cut to the longest delay", async () => {
  const { bodies, queue } = recording((await newFairQueue()).name);
  for (const forMs of [0.2, 1500.5, Number.POSITIVE_INFINITY]) await queue.pauseKey("acme", forMs);
  expect(bodies).toEqual([1, 1501, QUEUE_DELAY_MS_MAX].map((forMs) => ({ key: "acme", forMs })));
});

test("no request is sent for a length of 0 or less, or for a job without a key", async () => {
  const { bodies, queue } = recording("unused");
  for (const forMs of [0, -0.5, -5000]) expect(await queue.pauseKey("acme", forMs)).toBeNull();
  expect(await queue.pauseKey(null, 1000)).toBeNull();
  expect(bodies).toEqual([]);
});

test.each([
  ["NaN", (queue) => queue.pauseKey("acme", Number("Wed, 21 Oct 2026 07:28:00 GMT")), "the length of a pause is NaN"],
  ["the text of a header", (queue) => queue.pauseKey("acme", "30"), 'the length of a pause is "30"'],
  ["an undefined key", (queue) => queue.pauseKey(undefined, 1000), "the key is undefined"],
  ["a number as the key", (queue) => queue.pauseKey(7, 1000), "must be a string or bytes"],
  ["a resume without a key", (queue) => queue.resumeKey(null), "the key is null"],
  ["an unknown option", (queue) => queue.keys({ max: 5 }), 'keys has no option "max"'],
])("%s is refused without a request", async (_name, call, message) => {
  const { bodies, queue } = recording("unused");
  expect(await call(queue).catch((error) => error)).toMatchObject({ code: "bad_request", message: expect.stringContaining(message) });
  expect(bodies).toEqual([]);
});

test("a missing queue, and one that does not track keys, are not mistaken for an outage", async () => {
  const plain = await newQueue({ body: unchecked() });
  for (const call of [(queue) => queue.pauseKey("acme", 1000), (queue) => queue.resumeKey("acme"), (queue) => queue.keys()]) {
    expect(await call(plain).catch((error) => error)).toMatchObject({ code: "conflict", isRetryable: false });
    expect(await call(client().queue("missing")).catch((error) => error)).toMatchObject({ code: "not_found" });
  }
});

test("a handler of many queues pauses its job's key in that job's queue", async () => {
  const idle = await newFairQueue();
  const busy = await newFairQueue();
  await busy.send("refused", { key: ODD_KEY });
  const stop = new AbortController();
  const handle = async (job) => {
    stop.abort();
    await client().queue(job.queue).pauseKey(job.key, HOUR_MS);
    throw new SnoozeError(HOUR_MS);
  };
  await client().work([idle.name, busy.name], handle, { signal: stop.signal });
  expect(await busy.describe()).toMatchObject({ delayed: 1, failed: 0, pausedKeys: [{ key: ODD_KEY }] });
  expect((await idle.keys()).paused).toEqual([]);
});
