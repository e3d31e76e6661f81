/** No worker's error reaches a reader of a job's output stream who may not view the queue, such as the holder of a signed URL. */
import { expect, test } from "bun:test";
import { PermanentError, PicoClient } from "../../../../src/client/index.ts";
import { MemoryNode } from "../../../support/memory-node.ts";
import { AUTH, issue, ok, READ_WRITE, ROOT, send, statusOf } from "../../auth/secure-cluster.ts";
import { PayloadCluster } from "../../payloads/payload-cluster.ts";
import { JobRequests } from "../job-requests.ts";
import { JobsQueue, sendTo } from "./storage/outputs-in-every-place.ts";

const HIDDEN = { type: "dead", error: "the job has failed" };
const WHOLE = { type: "dead", error: "bad" };

async function endOf(queue: JobRequests, ref: string) {
  return (await queue.call("GET", `/messages/${ref}/output`)).end;
}

test.each([
  [undefined, HIDDEN],
  [true, HIDDEN],
  [false, WHOLE],
])("with hideErrors %p, a retry adds no event, and a reader without a token gets %j for each death", async (hideErrors, event) => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, { hideErrors, attemptsMax: 2, backoffMs: 0 });
  const ref = await queue.post({ output: true });
  const stream = await queue.openOutput(ref);
  for (let attempt = 1; attempt <= 2; attempt++) {
    await queue.settle({ retry: [{ receipt: (await queue.receiveOne()).receipt, error: "bad" }] });
  }
  expect(await endOf(queue, ref)).toEqual(WHOLE);
  await queue.call("POST", "/redrive");
  const { receipt } = await queue.receiveOne();
  await queue.call("POST", `/messages/${ref}/output`, { receipt });
  await queue.settle({ reject: [{ receipt, error: "bad" }] });
  expect(await endOf(queue, ref)).toEqual(WHOLE);
  expect(await queue.eventsOf(stream)).toEqual([event, { type: "started", attempt: 1 }, event]);
});

test.each([null, { name: "run", attempt: 1 }])(
  "the report of a failed Django task in the step %j loses only its traceback",
  async (step) => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster);
    const ref = await queue.post({ output: true });
    const stream = await queue.openOutput(ref);
    const failed = { event: "failed", at: 1.5, exception: "builtins.KeyError", traceback: 'File "tasks.py"\nKeyError: password' };
    const own = { event: "failed", at: 1.5, row: 7 };
    const { receipt } = await queue.receiveOne();
    await queue.call("POST", `/messages/${ref}/output`, { receipt, progress: [failed, own], steps: [step, step] });
    const values = (await queue.eventsOf(stream)).flatMap(({ value }) => value ?? []);
    expect(values).toEqual([{ ...failed, traceback: "the queue hides errors, so see the worker's log" }, own]);
    expect((await queue.call("GET", `/messages/${ref}/output?from=0`)).events.map(({ value }) => value)).toEqual([failed, own]);
  },
);

test("only the queue's route has a Django task's arguments and worker", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  const ref = await queue.post({ output: true });
  const stream = await queue.openOutput(ref);
  const started = { event: "started", at: 1.5, worker: 'host "7"', call: { task: "pay", args: ["secret"] }, priority: 0 };
  const own = { event: "started", at: 1.5, worker: "Ann" };
  await queue.call("POST", `/messages/${ref}/output`, { receipt: (await queue.receiveOne()).receipt, progress: [started, own] });
  expect((await queue.eventsOf(stream)).flatMap(({ value }) => value ?? [])).toEqual([{ event: "started", at: 1.5 }, own]);
  expect((await queue.call("GET", `/messages/${ref}/output?from=0`)).events.map(({ value }) => value)).toEqual([started, own]);
});

test("the errors of children that a parent reports or returns reach its sender, but no reader of its stream", async () => {
  await using node = await MemoryNode.start();
  const client = new PicoClient({ url: node.pico });
  const [parents, children] = [client.queue("parents"), client.queue("children")];
  await Promise.all([parents.create(), children.create()]);
  const secret = 'the "password" in C:\\app is wrong';
  const own = { message: "kept", name: "Ann", text: '{"name":"JobError","message":"kept"}' };
  const job = parents.job(await parents.send(1, { output: true }));
  const stream = await job.outputStream();
  const stopping = new AbortController();
  const failing = children.work(() => Promise.reject(new PermanentError(secret)), { signal: stopping.signal, onError() {} });
  async function runParent(message) {
    const ends = await message.callEach("rows", children, [{ value: 1 }, { value: 2 }]);
    const awaited = await children
      .job(ends[0].reason.child.ref)
      .result()
      .catch((error) => error);
    await message.report(awaited);
    // This is how Python writes such an error.
    await message.report({ name: "JobError", message: secret, reason: "dead" });
    return { own, ends };
  }
  await parents.work(runParent, { untilEmpty: true });
  stopping.abort();
  await failing;

  const events = (await client.stream(stream).read()).records.map((record) => record.json());
  const hidden = { name: "JobError", message: HIDDEN.error, reason: "dead" };
  const shownValues = events.flatMap(({ value }) => value ?? []);
  expect(shownValues).toMatchObject([hidden, hidden, { own, ends: [{ reason: hidden }, { reason: hidden }] }]);
  expect((await job.result()).ends[0].reason.message).toContain(secret);
});

test("the event that is added after a crash has no error", async () => {
  await using cluster = new PayloadCluster();
  let queue = await JobRequests.create(cluster);
  const ref = await queue.post({ output: true });
  const stream = await queue.openOutput(ref);
  const { streams } = queue.node.core;
  const append = streams.append.bind(streams);
  streams.append = (request) => (request.name === stream ? new Promise(() => {}) : append(request));
  await queue.rejectAll();
  queue = await queue.restart();
  expect(await endOf(queue, ref)).toEqual(WHOLE);
  expect(await queue.eventsOf(stream)).toEqual([HIDDEN]);
});

test("an output that has left the queue's memory before it is opened has no error", async () => {
  await using node = await MemoryNode.start();
  const queue = new JobsQueue(sendTo(node.pico));
  await queue.call("PUT", "", {});
  const { ref, events } = await queue.exceedBudget();
  const { stream } = await queue.call("PUT", `/messages/${ref}/output`);
  expect(await queue.eventsOf(stream)).toEqual([events[0], HIDDEN]);
  expect((await queue.call("GET", `/messages/${ref}/output`)).end).toEqual(WHOLE);
}, 60_000);

test.each(['{"picoResultError":"bad"}', '{"picoResultError": "bad"}'])("the report %s of a child's worker is hidden too", async (text) => {
  await using node = await MemoryNode.start();
  const send = sendTo(node.pico);
  const queue = new JobsQueue(send);
  await queue.call("PUT", "", {});
  const { ref, receipt } = await queue.start("child");
  await send(`/_sys/queues/jobs/messages/${ref}/output`, { method: "POST", body: `{"receipt":"${receipt}","progress":["bad",${text}]}` });
  const { stream } = await queue.call("PUT", `/messages/${ref}/output`);
  const values = (await queue.eventsOf(stream)).map(({ value }) => value);
  expect(values).toEqual(["bad", { picoResultError: "the queue hides errors, so see the worker's log" }]);
});

test("result has the whole error, and the token of a signed URL reaches no route that has it", async () => {
  await using node = await MemoryNode.start({ auth: AUTH });
  const client = new PicoClient({ url: node.pico, token: ROOT });
  const queue = client.queue("jobs");
  await queue.create();
  const ref = await queue.send(1, { output: true });
  const job = queue.job(ref);
  const stream = await job.outputStream();
  const { token } = await client.signedUrl(stream);
  await queue.work(() => Promise.reject(new PermanentError("no such column")), { untilEmpty: true, onError: () => {} });
  await expect(job.result()).rejects.toThrow("no such column");
  await expect(job.result({ onProgress: () => {} })).rejects.toThrow("no such column");

  const records = await (await sendTo(node.pico, token)(`${stream}?seq=0`)).json();
  expect(records.map(({ body }) => JSON.parse(body))).toEqual([{ type: "started", attempt: 1 }, HIDDEN]);
  const routes = [`/messages/${ref}`, `/messages/${ref}/output`, `/messages/${ref}/steps`, "/messages?state=dead", "/dead"];
  for (const route of routes) expect([route, await statusOf(token, `${node.pico}/_sys/queues/jobs${route}`)]).toEqual([route, 403]);
  expect(await statusOf(token, `${node.pico}/_sys/queues/jobs/results`, { method: "POST", body: { requests: [{ ref }] } })).toBe(403);
  expect(await statusOf(token, `${node.pico}/jobs/dead`)).toBe(403);
});

test("a change of the setting applies to earlier events, and the outputs of a deleted queue stay hidden", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  const ref = await queue.post({ output: true });
  const stream = await queue.openOutput(ref);
  await queue.rejectAll();
  expect(await endOf(queue, ref)).toEqual(WHOLE);
  await queue.call("PATCH", "", { hideErrors: false });
  expect(await queue.eventsOf(stream)).toEqual([WHOLE]);
  await queue.call("PATCH", "", { hideErrors: true });
  expect(await queue.eventsOf(stream)).toEqual([HIDDEN]);
  expect((await cluster.during(queue.fetch("DELETE", "?keepSource=true"))).ok).toBe(true);
  expect((await queue.eventsOf(stream))[0]).toEqual(HIDDEN);
});

/** Returns a job's output with two errors among its events, and tokens that may and may not view its queue. */
async function startWithErrors(node: MemoryNode) {
  const queue = new JobsQueue(sendTo(node.pico, ROOT));
  await queue.call("PUT", "", {});
  const job = await queue.start("order");
  const { stream } = await queue.call("PUT", `/messages/${job.ref}/output`);
  const traceback = { event: "failed", at: 1.5, exception: "builtins.KeyError", traceback: "secret traceback" };
  // The response to an unbounded read has the errors in a later page than its first.
  for (let count = 0; count < 3; count++) await queue.report(job, { progress: ["x".repeat(300_000)] });
  await queue.report(job, { progress: ["before", traceback, "after"] });
  await queue.call("POST", "/settle", { reject: [{ receipt: job.receipt, error: "secret error" }] });
  await queue.call("GET", `/messages/${job.ref}/output`);
  const audiences = ["pico", "durable_streams"] as const;
  const ops = ["read", "create"] as const;
  const viewer = await issue(node, { ops: ["view"], audiences, streams: [{ exact: "/jobs" }, { prefix: "/jobs/output/" }] });
  const outsider = await issue(node, { ops, audiences, streams: [{ prefix: "/jobs/output/" }, { prefix: "/mine/" }] });
  return { stream, viewer, outsider };
}

/** An event stream does not end, so this reads only up to the job's death. */
async function readUntilDead(response: Response): Promise<string> {
  let text = "";
  for await (const part of response.body.pipeThrough(new TextDecoderStream())) {
    text += part;
    if (/dead[^}]*\}/.test(text)) break;
  }
  return text;
}

test("every way to read the stream hides the errors from a token that may not view the queue, and from no other", async () => {
  await using node = await MemoryNode.start({ auth: AUTH });
  const { stream, viewer, outsider } = await startWithErrors(node);
  const picoQueries = [
    "seq=3",
    "seq=3&format=raw",
    "seq=3&format=binary",
    "seq=3&decode=true",
    "seq=3&turns=true",
    "last=4",
    "seq=0&bytes=0",
  ];
  const urls = [
    ...[...picoQueries, "seq=3&live=long-poll", "seq=0&live=sse"].map((query) => `${node.pico}${stream}?${query}`),
    ...["offset=-1", "last=4&live=long-poll", "offset=-1&live=sse"].map((query) => `${node.durableStreams}${stream}?${query}`),
  ];
  for (const url of urls) {
    const seenBy = async (token: string) => (await readUntilDead(await send(token, url))).match(/secret \w+|before|after|has failed/g);
    expect([url, await seenBy(viewer)]).toEqual([url, ["before", "secret traceback", "after", "secret error"]]);
    expect([url, await seenBy(outsider)]).toEqual([url, ["before", "after", "has failed"]]);
  }
});

test("neither a search, a cached page, a fork nor another queue reveals the errors", async () => {
  await using node = await MemoryNode.start({ auth: AUTH });
  const { stream, viewer, outsider } = await startWithErrors(node);
  const matchCountOf = async (token: string) => (await ok(token, `${node.pico}/_sys/search${stream}?text=secret`)).records.length;
  expect([await matchCountOf(viewer), await matchCountOf(outsider)]).toEqual([2, 0]);

  const page = `${node.pico}${stream}?seq=4&count=1`;
  const etag = (await send(viewer, page)).headers.get("etag");
  expect(await statusOf(outsider, page, { headers: { "if-none-match": etag } })).toBe(200);

  const fork = { method: "PUT", headers: { "stream-forked-from": stream, "content-type": "application/json" } };
  await expect(ok(outsider, `${node.durableStreams}/mine/fork`, fork)).rejects.toThrow(/403 .*cannot fork .* errors of its job/);
  await ok(ROOT, `${node.durableStreams}/mine/fork`, fork);
  const queue = { method: "PUT", body: { source: stream } };
  await expect(ok(outsider, `${node.pico}/_sys/queues/mine`, queue)).rejects.toThrow(/403 .*cannot create a queue on/);
  await ok(ROOT, `${node.pico}/_sys/queues/mine`, queue);
});

test("a token that gets hidden errors cannot have the output exported to files", async () => {
  await using node = await MemoryNode.start({ auth: AUTH });
  const { stream } = await startWithErrors(node);
  const outsider = await issue(node, { ...READ_WRITE, streams: [{ prefix: "/jobs/output/" }] });
  const config = `${node.pico}/_streams${stream}`;
  const turnOn = { method: "PATCH", body: { files: "parquet" } };
  const refusal = /403 .*cannot export .* errors of its job/;
  await expect(ok(outsider, config, turnOn)).rejects.toThrow(refusal);
  const create = { method: "PUT", headers: { "content-type": "application/json", "pico-files": "parquet" } };
  await expect(ok(outsider, node.pico + stream, create)).rejects.toThrow(refusal);
  await ok(ROOT, config, turnOn);
});

test("the jobs of a queue whose source is an output are refused to a token that gets hidden errors", async () => {
  await using node = await MemoryNode.start({ auth: AUTH });
  const { stream, outsider } = await startWithErrors(node);
  const watch = `${node.pico}/_sys/queues/watch`;
  await ok(ROOT, watch, { method: "PUT", body: { source: stream } });
  const receive = { method: "POST", body: {} };
  const refusal = /403 .*errors of its job/;
  await expect(ok(outsider, `${watch}/receive`, receive)).rejects.toThrow(refusal);
  await expect(ok(outsider, `${node.pico}/_sys/receive`, { method: "POST", body: { queues: ["watch"] } })).rejects.toThrow(refusal);
  await expect(ok(outsider, `${watch}/messages`)).rejects.toThrow(refusal);

  const worker = await issue(node, { ops: ["read"], audiences: ["pico"], streams: [{ prefix: "/jobs" }] });
  expect((await ok(worker, `${watch}/receive`, receive)).messages).not.toEqual([]);
  await ok(ROOT, `${node.pico}/_sys/queues/jobs`, { method: "PATCH", body: { hideErrors: false } });
  await ok(outsider, `${watch}/messages`);
});
