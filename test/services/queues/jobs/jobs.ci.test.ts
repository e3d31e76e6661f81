/** Single jobs and their output, through the client and on a clock that only the test advances. */
import { describe, expect, test } from "bun:test";
import { PermanentError, PicoClient, type PicoQueue } from "../../../../src/client/index.ts";
import { AttemptDetails } from "../../../../src/services/queues/state/entries/attempt-details.ts";
import { Entry } from "../../../../src/services/queues/state/entries/entry.ts";
import { QUEUE_RECORD } from "../../../../src/services/queues/state/format/record-format.ts";
import { formatRef, type ListedState, refPrefixOf, UNKNOWN_ORIGIN } from "../../../../src/wire/jobs.ts";
import { MemoryNode } from "../../../support/memory-node.ts";
import { AUTH, issue, ROOT } from "../../auth/secure-cluster.ts";
import { HOUR_MS, PayloadCluster } from "../../payloads/payload-cluster.ts";
import { QueueRequests } from "../queue-requests.ts";
import { takeChangesOf } from "../table-changes.ts";

const LATER = { delayMs: HOUR_MS };

/** Starts the node, which kills it first if it runs. */
async function start(cluster: PayloadCluster, nodeId = 1) {
  const node = await cluster.start(nodeId);
  const network = { losesNext: null as RegExp | null, meanwhile: async (): Promise<unknown> => null };
  const send = async (url: string, init: RequestInit) => {
    const response = await fetch(url, init);
    if (init.method !== "POST" || !network.losesNext?.test(url)) return response;
    network.losesNext = null;
    await network.meanwhile();
    throw new TypeError("the connection was reset");
  };
  const clock = { ...SYSTEM_CLOCK, nowMs: () => cluster.clock.nowMs() };
  const client = new PicoClient({ url: node.url, seams: { fetch: send, clock } });
  return { client, network, queue: client.queue("jobs"), http: new QueueRequests(cluster, node) };
}

const SYSTEM_CLOCK = {
  monotonicMs: () => performance.now(),
  schedule(delayMs: number, run: () => void) {
    const timer = setTimeout(run, delayMs);
    return { cancel: () => clearTimeout(timer) };
  },
};

async function create(cluster: PayloadCluster, settings: object = {}) {
  const started = await start(cluster);
  await started.queue.create(settings);
  return started;
}

const listed = (queue: PicoQueue, state: ListedState, pageSize = 2) => Array.fromAsync(queue.jobs({ state, pageSize }), ({ ref }) => ref);
const received = async (queue: PicoQueue) => (await queue.receive({ max: 1000 })).map(({ ref }) => ref);

async function failAll(queue: PicoQueue, how: "retry" | "reject", error = "failed"): Promise<void> {
  await queue.settle({ [how]: (await queue.receive({ max: 1000 })).map(({ receipt }) => ({ receipt, error })) });
}

/** Returns what went to `onError`. */
async function workOnce(queue: PicoQueue, handler: Parameters<PicoQueue["work"]>[0]): Promise<string[]> {
  const [stop, errors] = [new AbortController(), [] as string[]];
  const once: typeof handler = (message) => {
    stop.abort();
    return handler(message);
  };
  await queue.work(once, { signal: stop.signal, onError: (error) => errors.push(String(error)) });
  return errors;
}

test("a job keeps its reference, its last error and its own attempts through retries, redrives and restarts", async () => {
  await using cluster = new PayloadCluster();
  let { queue } = await create(cluster);
  const ref = await queue.send("a", { attemptsMax: 2 });
  for (const error of ["first\n  at f", "second"]) {
    expect(await queue.job(ref).describe()).toMatchObject({ state: "ready", attempts: 0, error: null });
    await failAll(queue, "retry", error);
    ({ queue } = await start(cluster));
    expect(await queue.job(ref).describe()).toMatchObject({ attempts: 1, error });
    await queue.job(ref).retry();
    const [message] = await queue.receive();
    ({ queue } = await start(cluster));
    expect([message?.ref, await listed(queue, "leased"), await queue.job(ref).retry()]).toEqual([ref, [ref], false]);
    await queue.settle({ retry: [{ receipt: message?.receipt ?? "", error: "last" }] });
    expect(await queue.job(ref).describe()).toMatchObject({ state: "dead", attempts: 2, error: "last" });
    expect(await listed(queue, "dead")).toEqual([ref]);
    await (error === "second" ? queue.redrive() : queue.job(ref).retry());
  }
  expect([await queue.job(ref).cancel(), await queue.job(ref).cancel(), await received(queue)]).toEqual([true, false, []]);
  expect(await queue.job(ref).describe()).toMatchObject({ state: "done", message: null });
});

test("delayed jobs are listed, cancelled and run now, also among finished ones", async () => {
  await using cluster = new PayloadCluster();
  let { queue } = await create(cluster);
  const [a, b, c] = [await queue.send("a", { ...LATER, id: "a" }), await queue.send("b", LATER), await queue.send("c", LATER)];
  await Promise.all(Array.from({ length: 600 }, () => queue.send("x".repeat(100))));
  await queue.settle({ ack: (await queue.receive({ max: 1000 })).map(({ receipt }) => receipt) });
  await cluster.clock.advance(30_000);
  expect(await listed(queue, "delayed")).toEqual([a, b, c]);
  await Promise.all([queue.job(a).cancel(), queue.job(b).retry()]);
  ({ queue } = await start(cluster));
  const [again, duplicate] = [await queue.send("a", { id: "a" }), await queue.send("a", { id: "a" })];
  expect((await queue.job(duplicate).describe()).state).toBe("done");
  expect([await received(queue), await listed(queue, "delayed")]).toEqual([[b, again], [c]]);
});

test("jobs beyond what the queue has read are listed, cancelled and run now", async () => {
  await using cluster = new PayloadCluster();
  let { queue } = await create(cluster);
  const backlog = await Promise.all(Array.from({ length: 13_000 }, (_, index) => queue.send(index)));
  const [cancelled, now, later] = [await queue.send("a"), await queue.send("b", LATER), await queue.send("c", LATER)];
  await Promise.all([queue.job(cancelled).cancel(), queue.job(now).retry()]);
  ({ queue } = await start(cluster));
  expect([await listed(queue, "ready", 700), await listed(queue, "delayed")]).toEqual([[...backlog, now], [later]]);
  const delivered: string[] = [];
  for (let refs = await received(queue); refs.length > 0; refs = await received(queue)) delivered.push(...refs);
  expect(delivered).toEqual([...backlog, now]);
});

test("a redrive of all leaves out the letters that were discarded or redriven singly, and a purge removes the latter", async () => {
  await using cluster = new PayloadCluster();
  let { queue } = await create(cluster);
  const [a, b, c, d] = [await queue.send("a"), await queue.send("b"), await queue.send("c"), await queue.send("d")];
  await failAll(queue, "reject");
  await queue.job(d).retry();
  expect(await queue.purge()).toBe(1);
  expect((await Promise.all([queue.job(b).cancel(), queue.job(c).retry(), queue.job(c).retry()])).sort()).toEqual([false, true, true]);
  ({ queue } = await start(cluster));
  expect(await queue.describe()).toMatchObject({ ready: 1, dead: 1 });
  expect([await listed(queue, "dead"), await listed(queue, "ready"), await queue.redrive()]).toEqual([[a], [c], 1]);
  expect(await received(queue)).toEqual([c, a]);
});

test("one letter is moved out of a dead-letter queue", async () => {
  await using cluster = new PayloadCluster();
  const { queue, client } = await create(cluster, { deadLetters: "/failed" });
  await client.queue("failed").create();
  const [, b, c] = [await queue.send("a"), await queue.send("b"), await queue.send("c")];
  await failAll(queue, "reject");
  await Promise.all([queue.job(b).retry(), queue.job(c).cancel()]);
  const bodies = async (name: string) => (await client.queue(name).receive({ max: 9 })).map((message) => message.json());
  expect([await bodies("jobs"), await bodies("failed")]).toEqual([["b"], ["a"]]);
});

test("a job's own attempts survive a restart before its first delivery, and do not apply in a dead-letter queue", async () => {
  await using cluster = new PayloadCluster();
  const first = await create(cluster, { deadLetters: "/failed" });
  await first.client.queue("failed").create();
  await first.queue.send("a", { attemptsMax: 1 });
  await first.queue.describe();
  const { queue, client } = await start(cluster);
  await failAll(queue, "retry");
  expect(await queue.describe()).toMatchObject({ delayed: 0, dead: 1 });
  await failAll(client.queue("failed"), "retry");
  expect(await client.queue("failed").describe()).toMatchObject({ delayed: 1, dead: 0 });
});

test("the placeholder for a reference that a sender could not learn says that the job was stored", async () => {
  await using cluster = new PayloadCluster();
  const { queue } = await create(cluster);
  const ref = formatRef(refPrefixOf("jobs"), UNKNOWN_ORIGIN);
  for (const call of ["describe", "cancel", "result"] as const) {
    await expect(queue.job(ref)[call]()).rejects.toThrow(/the job was stored, but the response to its send was lost.*look it up by that/);
  }
});

test("a reference of another or an earlier queue changes nothing, and an invalid limit of attempts makes a dead letter", async () => {
  await using cluster = new PayloadCluster();
  const { queue, client, http } = await create(cluster);
  const old = await queue.send("old");
  await client.queue("other").create();
  await expect(client.queue("other").job(old).cancel()).rejects.toThrow("belongs to another queue");
  expect(await http.errorOf("DELETE", "/messages/7")).toMatch(/^400 .*malformed/);
  expect(await http.errorOf("GET", "/messages?state=failed")).toMatch(/^400 .*dead/);
  await queue.delete();
  await cluster.clock.advance(5);
  await queue.create();
  const ref = await queue.send("new");
  await expect(queue.job(old).cancel()).rejects.toThrow("no job with this reference");
  await queue.send("bad", { headers: [{ name: "pico-attempts-max", value: "0" }] });
  expect([await received(queue), (await http.dead())[0]?.error]).toEqual([[ref], expect.stringContaining("from 1 to")]);
});

test("a cancel of a running job frees its place under concurrencyMax at once, and its key by the end of its lease", async () => {
  await using cluster = new PayloadCluster();
  const { queue } = await create(cluster, { concurrencyMax: 1, keyConcurrencyMax: 1 });
  const send = () => queue.send("a", { key: "k" });
  const [a, b, c] = [await send(), await send(), await send()];
  expect([await received(queue), await listed(queue, "ready")]).toEqual([[a], [b, c]]);
  for (const ref of [a, b]) await queue.job(ref).cancel();
  const keyless = await queue.send("a");
  expect(await received(queue)).toEqual([keyless]);
  await queue.job(keyless).cancel();
  await cluster.clock.advance(30_000);
  expect(await received(queue)).toEqual([c]);
});

test("equal errors are stored once, and distinct ones are bounded", () => {
  const details = new AttemptDetails();
  const entries = Array.from({ length: 20_000 }, (_, offset) => new Entry(1, offset, 0, 0));
  for (const entry of entries) details.noteError(entry, { error: "x".repeat(1000) });
  expect(takeChangesOf(details).details).toHaveLength(1);
  for (const entry of entries) details.noteError(entry, { error: String(entry.offset).padEnd(1000) });
  expect(JSON.stringify(QUEUE_RECORD.encode(takeChangesOf(details))).length).toBeLessThan(2_500_000);
});

describe("output", () => {
  test("has every report once and in order, and outlives a restart", async () => {
    await using cluster = new PayloadCluster();
    const { queue, network } = await create(cluster);
    const ref = await queue.send("a", { output: true });
    const [seen, reports] = [[] as unknown[], Array.from({ length: 2500 }, (_, index) => index)];
    const result = queue.job(ref).result({ onProgress: (value) => seen.push(value) });
    const errors = await workOnce(queue, (message) => {
      network.losesNext = /output$/;
      for (const value of reports) void message.report(value);
      return { record: { headers: [] } };
    });
    expect([await result, seen, errors]).toEqual([{ record: { headers: [] } }, reports, []]);
    await start(cluster);
    expect(await (await start(cluster, 2)).queue.job(ref).result<object>()).toEqual({ record: { headers: [] } });
  });

  test("goes on through a failover", async () => {
    await using cluster = new PayloadCluster();
    const first = await create(cluster, { leaseMs: HOUR_MS });
    const ref = await first.queue.send("a", { output: true });
    const report = { receipt: (await first.http.receiveOne()).receipt, seq: 0, progress: [1] };
    await first.http.call("POST", `/messages/${ref}/output`, report);
    const { queue, http } = await start(cluster, 2);
    first.http.node.core.abandon();
    cluster.unreachable.add(1);
    await cluster.clock.advance(30_000);
    for (const body of [report, { ...report, seq: 1, progress: [2], result: 3 }]) await http.call("POST", `/messages/${ref}/output`, body);
    const seen: unknown[] = [];
    expect([await queue.job(ref).result({ onProgress: (value) => seen.push(value) }), seen]).toEqual([3, [1, 2]]);
  });

  test("ends a wait with the reason, and goes on after a redrive", async () => {
    await using cluster = new PayloadCluster();
    const { queue } = await create(cluster);
    const send = async () => queue.job(await queue.send("a", { output: true }));
    const job = await send();
    const death = job.result().catch((error) => error);
    await workOnce(queue, () => Promise.reject(new PermanentError("no such file")));
    expect(await death).toMatchObject({ reason: "dead", message: "no such file" });
    await job.retry();
    const result = job.result();
    await workOnce(queue, () => {});
    expect(await result).toBeNull();

    const cancelled = await send();
    const errors = await workOnce(queue, async (message) => {
      await cancelled.cancel();
      await message.report(1);
      message.signal.throwIfAborted();
    });
    expect(errors).toEqual([expect.stringContaining("cancelled")]);
    await expect(cancelled.result()).rejects.toThrow("the job was cancelled");
    const purged = (await send()).result().catch((error) => error);
    await queue.purge();
    expect(await cluster.during(purged)).toMatchObject({ reason: "removed" });
  });

  test.each([1, 4])("of a duplicate is the original's, also after restarts and the window, with %d partitions", async (partitions) => {
    await using cluster = new PayloadCluster();
    let { queue, client } = await start(cluster);
    if (partitions > 1) await client.topic("/jobs").create({ partitions });
    await queue.create({ deduplicationMs: 60_000 });
    const send = () => queue.send("a", { id: "a", key: "k", output: true });
    const [original, early] = [await send(), await send()];
    expect(await queue.job(early).outputStream()).toBe(await queue.job(original).outputStream());
    const seen: unknown[] = [];
    const result = queue.job(early).result({ onProgress: (value) => seen.push(value) });
    await workOnce(queue, (message) => message.report(50).then(() => "first"));
    expect([await result, seen]).toEqual(["first", [50]]);

    ({ queue } = await start(cluster));
    const late = await send();
    expect(await received(queue)).toEqual([]);
    await cluster.clock.advance(90_000);
    ({ queue } = await start(cluster));
    const [next, repeated] = [await send(), await send()];
    await workOnce(queue, () => "second");
    const results = await Promise.all([early, late, next, repeated].map((ref) => queue.job(ref).result()));
    expect(results).toEqual(["first", "first", "second", "second"]);
  });

  test("of a duplicate is not that of an earlier job with its id, if the original has none", async () => {
    await using cluster = new PayloadCluster();
    const { queue } = await create(cluster, { deduplicationMs: 1000 });
    await queue.send("a", { id: "a", output: true });
    await workOnce(queue, () => "stale");
    await cluster.clock.advance(2000);
    await queue.send("a", { id: "a" });
    await expect(queue.job(await queue.send("a", { id: "a", output: true })).result()).rejects.toMatchObject({ reason: "removed" });
  });

  test("of a duplicate needs the rights on the original's stream", async () => {
    await using node = await MemoryNode.start({ auth: AUTH });
    const queue = new PicoClient({ url: node.pico, token: ROOT }).queue("jobs");
    await queue.create();
    const send = () => queue.send("a", { id: "a", output: true });
    const [stream, duplicate] = [await queue.job(await send()).outputStream(), await send()];
    await workOnce(queue, () => "secret");
    const own = stream.replace(/-.*/, duplicate.slice(duplicate.indexOf("-")));
    const token = await issue(node, { audiences: ["pico"], ops: ["read", "create"], streams: [{ exact: "/jobs" }, { exact: own }] });
    const job = new PicoClient({ url: node.pico, token }).queue("jobs").job(duplicate);
    for (const call of ["result", "outputStream"] as const) await expect(job[call]()).rejects.toMatchObject({ code: "permission_denied" });
  });

  test("tells the readers of its stream about a purge", async () => {
    await using cluster = new PayloadCluster();
    const { queue, client } = await create(cluster);
    const open = async (options = {}) => queue.job(await queue.send("a", { output: true, ...options })).outputStream();
    const streams = [await open(), await open(), await open(), await open(LATER)];
    await workOnce(queue, () => 1);
    await queue.receive();
    await queue.purge();
    const lastType = async (name: string) => (await Array.fromAsync(client.stream(name).records())).at(-1)?.json().type;
    expect(await Promise.all(streams.map(lastType))).toEqual(["result", "removed", "removed", "removed"]);
  });

  test("still has the error after a worker of the dead-letter queue has taken the job", async () => {
    await using cluster = new PayloadCluster();
    const { queue, client } = await create(cluster, { deadLetters: "/failed" });
    await client.queue("failed").create();
    const job = queue.job(await queue.send("a", { output: true }));
    await workOnce(queue, () => Promise.reject(new PermanentError("no such file")));
    await workOnce(client.queue("failed"), () => {});
    for (const waitMs of [0, 30_000]) {
      await cluster.clock.advance(waitMs);
      await expect(job.result()).rejects.toMatchObject({ reason: "dead", message: "no such file" });
    }
  });

  test("keeps a job from running again if its worker died after the result", async () => {
    await using cluster = new PayloadCluster();
    const { queue, http } = await create(cluster, { leaseMs: 1000 });
    const ref = await queue.send("a", { output: true });
    await http.call("POST", `/messages/${ref}/output`, { receipt: (await http.receiveOne()).receipt, result: 7 });
    await cluster.clock.advance(1100);
    const [plain, run] = [await queue.send("b"), [] as string[]];
    await expect(queue.job(plain).result()).rejects.toThrow("has no output");
    await workOnce(queue, (message) => run.push(message.ref));
    expect([run, await queue.job(ref).result(), (await queue.job(ref).describe()).state]).toEqual([[plain], 7, "done"]);
  });

  test("takes a result, but no progress, from a worker whose job has been delivered again", async () => {
    await using cluster = new PayloadCluster();
    const { queue, http } = await create(cluster, { leaseMs: 1000 });
    const ref = await queue.send("a", { output: true });
    const report = async (body: object) => (await http.call("POST", `/messages/${ref}/output`, { seq: 0, ...body })).status;
    const { receipt } = await http.receiveOne();
    await cluster.clock.advance(1100);
    await report({ receipt: (await http.receiveOne()).receipt });
    expect([await report({ receipt, progress: [1] }), await report({ receipt, result: 7 })]).toEqual(["stale", "finished"]);
  });

  test("is stored by a worker that may only read, but such a token changes no job", async () => {
    await using node = await MemoryNode.start({ auth: AUTH });
    const queue = new PicoClient({ url: node.pico, token: ROOT }).queue("jobs");
    const token = await issue(node, { audiences: ["pico"], ops: ["read"], streams: [{ prefix: "/jobs" }] });
    const reader = new PicoClient({ url: node.pico, token }).queue("jobs");
    await queue.create();
    const job = reader.job(await queue.send("a", { output: true }));
    for (const call of ["cancel", "retry", "outputStream"] as const)
      await expect(job[call]()).rejects.toMatchObject({ code: "permission_denied" });
    expect(await workOnce(reader, (message) => message.report(1))).toEqual([]);
    expect(await job.result()).toBeNull();
  });
});
