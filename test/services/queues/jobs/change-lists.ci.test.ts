/** `POST /cancels` and `POST /retries` with long lists. `retry-batches.test.ts` has the tags and keys of retries. */
import { describe, expect, setDefaultTimeout, spyOn, test } from "bun:test";
import { unavailable } from "../../../../src/lib/errors.ts";
import { MIB } from "../../../../src/lib/units.ts";
import { ClusterStreams } from "../../../../src/services/cluster/cluster-streams.ts";
import { BacklogDuplicates } from "../../../../src/services/queues/core/intake/backlog-duplicates.ts";
import * as deadLetterQueue from "../../../../src/services/queues/dead-letters/dead-letter-queue.ts";
import { runChangeList } from "../../../../src/services/queues/jobs/change-list.ts";
import { Jobs } from "../../../../src/services/queues/jobs/jobs.ts";
import { QueueJobs } from "../../../../src/services/queues/service/job-service.ts";
import { QUEUE_LOOKAHEAD } from "../../../../src/wire/queue-settings.ts";
import { MemoryNode } from "../../../support/memory-node.ts";
import { AUTH, issue, ok, ROOT } from "../../auth/secure-cluster.ts";
import { HOUR_MS, PayloadCluster } from "../../payloads/payload-cluster.ts";
import { JobRequests } from "../job-requests.ts";

setDefaultTimeout(120_000);

async function change(queue: JobRequests, route: string, requests: readonly object[]) {
  return (await queue.call("POST", route, { requests })).responses;
}

async function list(queue: JobRequests, state: string) {
  return (await queue.call("GET", `/messages?state=${state}&limit=1000`)).messages;
}

describe("a list of changes", () => {
  async function start(cluster: PayloadCluster, settings: object = {}) {
    const other = await cluster.start(2);
    const queue = await JobRequests.create(cluster, { leaseMs: HOUR_MS, ...settings });
    return { queue, elsewhere: new JobRequests(cluster, other) };
  }

  test("a cancel with a tag discards only that dead letter", async () => {
    await using cluster = new PayloadCluster();
    const { queue, elsewhere } = await start(cluster);
    await queue.post();
    await queue.rejectAll();
    const [{ ref, retryTag }] = await list(queue, "dead");
    const discard = (tag: string) => change(elsewhere, "/cancels", [{ ref, state: "dead", tag }]);
    expect(await discard("dead-0")).toEqual([{ status: "unchanged", previousState: "dead" }]);
    expect(await discard(retryTag)).toEqual([{ status: "changed", previousState: "dead" }]);
    expect(await list(queue, "dead")).toEqual([]);
  });

  test("each cancel has its own outcome, and has the effects of a single one", async () => {
    await using cluster = new PayloadCluster();
    const { queue, elsewhere } = await start(cluster);
    const succeeded = await queue.post({ id: "ended" });
    await queue.ackAll();
    const dead = await queue.post();
    await queue.rejectAll();
    const ready = await queue.post({ id: "waiting", output: true });
    const delayed = await queue.post({ delayMs: HOUR_MS });
    const output = await queue.openOutput(ready);
    const requests = [succeeded, dead, ready, ready, "nonsense"].map((ref) => ({ ref }));
    expect(await change(elsewhere, "/cancels", [...requests, { ref: delayed, state: "ready" }])).toEqual([
      { status: "unchanged", previousState: "done" },
      { status: "changed", previousState: "dead" },
      { status: "changed", previousState: "ready" },
      { status: "unchanged", previousState: "done", wasCancelled: true },
      { status: "alone", mayHaveChanged: false, error: "bad_request", message: expect.stringContaining('"nonsense" is malformed') },
      { status: "unchanged", previousState: "delayed" },
    ]);
    expect(await queue.eventsOf(output)).toMatchObject([{ outcome: "cancelled" }]);
    const restarted = await queue.restart();
    const resent = [await restarted.post({ id: "ended" }), await restarted.post({ id: "waiting" })];
    expect(await restarted.fates(succeeded, dead, ready, delayed)).toEqual(["succeeded", "cancelled", "cancelled", "delayed"]);
    expect(await restarted.fates(...resent)).toEqual(["ready", "ready"]);
  });

  test("the letters of a key are moved out of a dead-letter queue in the order of the list", async () => {
    await using cluster = new PayloadCluster();
    const { queue, elsewhere } = await start(cluster, { deadLetters: "/failed" });
    await new JobRequests(cluster, queue.node, "failed").call("PUT", "", {});
    await queue.sendAll(["a", "b", "c"]);
    await queue.rejectAll();
    const requests = (await list(queue, "dead")).map(({ ref, retryTag }) => ({ ref, tag: retryTag, key: "one" })).reverse();
    expect(await change(elsewhere, "/retries", requests)).toEqual(Array(3).fill({ status: "changed", previousState: "dead" }));
    expect((await queue.receive()).map(({ body }) => body)).toEqual(["c", "b", "a"]);
  });
});

test("a thousand retries of one key, and a thousand cancels, share their reads", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, { leaseMs: HOUR_MS });
  await queue.sendAll(Array(1000).fill("a"));
  await queue.rejectAll();
  const letters = await list(queue, "dead");
  const retries = letters.map(({ ref, retryTag }) => ({ ref, tag: retryTag, key: "one" }));
  const cancels = letters.map(({ ref }) => ({ ref, state: "ready" }));
  using reads = spyOn(ClusterStreams.prototype, "readRange");
  expect(await change(queue, "/retries", retries)).toEqual(Array(1000).fill({ status: "changed", previousState: "dead" }));
  expect(await change(queue, "/cancels", cancels)).toEqual(Array(1000).fill({ status: "changed", previousState: "ready" }));
  expect(reads.mock.calls.length).toBeLessThan(50);
  expect(await queue.errorOf("POST", "/cancels", { requests: [...cancels, cancels[0]] })).toStartWith("400");
  expect(await (await queue.restart()).call("GET", "")).toMatchObject({ ready: 0, dead: 0 });
});

/** Returns the retries of dead letters that have one key, and that a redrive moves out of a dead-letter queue. */
async function startWithMoves(cluster: PayloadCluster, count: number) {
  const queue = await JobRequests.create(cluster, { deadLetters: "/failed" });
  await new JobRequests(cluster, queue.node, "failed").call("PUT", "", {});
  const bodies = Array.from({ length: count }, (_, at) => String(at));
  await queue.sendAll(bodies);
  await queue.rejectAll();
  const requests = (await list(queue, "dead")).map(({ ref, retryTag }) => ({ ref, tag: retryTag, key: "one" }));
  return { queue, bodies, requests };
}

test("the moves of one key share their appends, and a letter that is listed twice is moved once", async () => {
  await using cluster = new PayloadCluster();
  const { queue, bodies, requests } = await startWithMoves(cluster, 250);
  using appends = spyOn(ClusterStreams.prototype, "appendCopies");
  const statuses = (await change(queue, "/retries", [requests[0], ...requests])).map(({ status }) => status);
  expect(statuses).toEqual(["changed", "unchanged", ...Array(249).fill("changed")]);
  expect(appends.mock.calls.length).toBeLessThan(125);
  expect((await queue.receive({ max: 1000 })).map(({ body }) => body)).toEqual(bodies);
});

test("moves share their appends although the queue has had a large job", async () => {
  await using cluster = new PayloadCluster();
  const { queue, requests } = await startWithMoves(cluster, 100);
  await queue.sendAll(["x".repeat(4 * MIB)]);
  await queue.ackAll();
  using appends = spyOn(ClusterStreams.prototype, "appendCopies");
  expect(await change(queue, "/retries", requests)).toEqual(Array(100).fill({ status: "changed", previousState: "dead" }));
  expect(appends.mock.calls.length).toBeLessThan(10);
});

test("a list keeps only a few large records in memory, although the queue has read only small ones", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  for (let count = 0; count < 2 * QUEUE_LOOKAHEAD; count += 1000) await queue.sendAll(Array(1000).fill("a"));
  const refs: string[] = [];
  for (let count = 0; count < 20; count++) refs.push(await queue.post({ body: "x".repeat(MIB) }));
  // A cancel makes this call after it has read its record.
  let keptCount = 0;
  let keptCountMax = 0;
  using _slowCancels = spyOn(BacklogDuplicates.prototype, "dropDuplicatesOf").mockImplementation(async () => {
    keptCountMax = Math.max(keptCountMax, ++keptCount);
    for (let turn = 0; turn < 200; turn++) await new Promise<void>((resolve) => cluster.clock.soon(resolve));
    keptCount -= 1;
  });
  // The records are read in the order of their offsets, so the first of this list gets its record last.
  const requests = refs.toReversed().map((ref) => ({ ref }));
  expect(await change(queue, "/cancels", requests)).toEqual(Array(20).fill({ status: "changed", previousState: "ready" }));
  expect(keptCountMax).toBeLessThan(8);
});

test("the moves of one key share their calls to the dead-letter queue", async () => {
  await using cluster = new PayloadCluster();
  const { queue, bodies, requests } = await startWithMoves(cluster, 200);
  const letters = new JobRequests(cluster, queue.node, "failed");
  await letters.settle({ ack: [(await letters.receiveOne()).receipt] });
  using calls = spyOn(deadLetterQueue, "statusesOf");
  using searches = spyOn(deadLetterQueue, "findDeadLetterQueue");
  expect((await change(queue, "/retries", requests)).map(({ status }) => status)).toEqual(["unchanged", ...Array(199).fill("changed")]);
  for (const { mock } of [calls, searches]) expect(mock.calls.length).toBeWithin(1, 20);
  expect((await queue.receive({ max: 1000 })).map(({ body }) => body)).toEqual(bodies.slice(1));
});

test("no move overtakes an earlier one of its key that the source has refused", async () => {
  await using cluster = new PayloadCluster();
  const { queue, bodies, requests } = await startWithMoves(cluster, 150);
  using _appends = spyOn(ClusterStreams.prototype, "appendCopies").mockImplementationOnce(() => Promise.reject(unavailable("busy")));
  expect((await queue.fetch("POST", "/retries", { requests })).ok).toBe(false);
  expect(await list(queue, "dead")).toHaveLength(150);
  await change(queue, "/retries", requests);
  expect((await queue.receive({ max: 1000 })).map(({ body }) => body)).toEqual(bodies);
});

test("a change that fails after an effect says that it may have taken effect", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  const refs = [await queue.post(), await queue.post(), await queue.post()];
  using _cancels = spyOn(Jobs.prototype, "cancelInState").mockImplementation(async (_origin, state, { effects }) => {
    if (state === "dead") effects.noteExternalChange();
    throw unavailable("the dead-letter queue is down");
  });
  const failing = [
    { ref: refs[0], state: "ready" },
    { ref: refs[1], state: "dead" },
  ];
  expect(await change(queue, "/cancels", [...failing, { ref: refs[2] }])).toMatchObject([
    { status: "alone", mayHaveChanged: false, error: "unavailable" },
    { status: "alone", mayHaveChanged: true, error: "unknown_outcome" },
    { status: "changed" },
  ]);
  expect(await queue.errorOf("POST", "/cancels", { requests: failing })).toStartWith("504 the request may have taken effect");
});

test("a change that has waited for memory until the time is up does not begin, and neither does a later one of its key", async () => {
  let nowMs = 0;
  const changes = [..."abc"].map((ref) => ({ action: "retry", ref, key: ref === "a" ? "one" : "two" }) as const);
  const outcomes = await runChangeList(changes, {
    clock: { monotonicMs: () => nowMs, soon: (resume) => resume() },
    sliceSize: 3,
    async apply({ ref }, turn, holder) {
      if (ref === "a") holder.keep(30 * MIB);
      if (ref === "b") await holder.waitForRoom();
      await turn.waitUntilApplied();
      nowMs += 2000;
      return { changed: true, previousState: "dead" };
    },
  });
  expect(outcomes).toEqual([{ changed: true, previousState: "dead" }, null, null]);
});

test("a list yields to the event loop between its slices, and begins none after its time is up", async () => {
  let nowMs = 0;
  const events: string[] = [];
  const soon = (resume: () => void): void => {
    events.push("yield");
    resume();
  };
  const changes = [..."abcdef"].map((ref) => ({ action: "cancel", ref }) as const);
  const outcomes = await runChangeList(changes, {
    clock: { monotonicMs: () => nowMs, soon },
    sliceSize: 2,
    async apply({ ref }) {
      events.push(ref);
      nowMs += 600;
      return { changed: true, previousState: "ready" };
    },
  });
  expect(events).toEqual(["a", "b", "yield", "c", "d", "yield"]);
  expect(outcomes.map((outcome) => outcome !== null)).toEqual([true, true, true, true, false, false]);
});

/** Returns the cancels of 30 ready jobs, and a token that may cancel them. */
async function startWithLimit(node: MemoryNode, requestsPerSec: number) {
  const url = `${node.pico}/_sys/queues/jobs`;
  await ok(ROOT, url, { method: "PUT" });
  const send = () => ok(ROOT, `${url}/messages`, { method: "POST", body: { body: "a" } });
  const requests = (await Promise.all(Array.from({ length: 30 }, send))).map(({ ref }) => ({ ref }));
  const scope = { audiences: ["pico"], ops: ["read", "trim"], streams: [{ prefix: "/jobs" }], limits: { requestsPerSec } };
  return { url, requests, token: await issue(node, scope, "limited") };
}

test("each cancel counts against the token's requests, and those beyond the limit change nothing", async () => {
  await using node = await MemoryNode.start({ auth: AUTH });
  const { url, requests, token } = await startWithLimit(node, 2);
  const { responses } = await ok(token, `${url}/cancels`, { method: "POST", body: { requests } });
  expect(responses[0].status).toBe("changed");
  expect(responses.at(-1)).toEqual({ status: "alone", mayHaveChanged: false });
  expect((await ok(ROOT, url)).ready).toBe(responses.filter(({ status }) => status === "alone").length);
});

test("a cancel that has not begun costs the token nothing, however often it is repeated", async () => {
  await using node = await MemoryNode.start({ auth: AUTH });
  const { url, requests, token } = await startWithLimit(node, 31);
  const cancelFrom = (at: number) => ok(token, `${url}/cancels`, { method: "POST", body: { requests: requests.slice(at) } });
  const { changeMany } = QueueJobs.prototype;
  using _firstOnly = spyOn(QueueJobs.prototype, "changeMany")
    .mockImplementation(async function (this: QueueJobs, changes) {
      return [...(await changeMany.call(this, changes.slice(0, 1))), ...changes.slice(1).map(() => null)];
    })
    .mockImplementationOnce(() => Promise.reject(unavailable("the queue is moving")));
  await expect(cancelFrom(0)).rejects.toThrow();
  for (const at of requests.keys()) expect((await cancelFrom(at)).responses[0].status).toBe("changed");
});

test("the rights to retry cancel a job in its first delay, and no other", async () => {
  await using node = await MemoryNode.start({ auth: AUTH });
  const url = `${node.pico}/_sys/queues/jobs`;
  await ok(ROOT, url, { method: "PUT" });
  const send = async (delayMs: number) => (await ok(ROOT, `${url}/messages`, { method: "POST", body: { body: "a", delayMs } })).ref;
  const delayed = await send(HOUR_MS);
  const ready = await send(0);
  const tokenWith = (...ops: string[]) => issue(node, { audiences: ["pico"], ops, streams: [{ prefix: "/jobs" }] }, ops.join("-"));
  const cancel = (token: string, requests: object[]) => ok(token, `${url}/cancels`, { method: "POST", body: { requests } });
  const inFirstDelay = (ref: string) => ({ ref, state: "delayed", tag: "delayed-0" });

  await expect(cancel(await tokenWith("append", "view"), [inFirstDelay(delayed)])).rejects.toThrow("403");
  const token = await tokenWith("append", "read");
  await expect(cancel(token, [inFirstDelay(delayed), { ref: ready }])).rejects.toThrow("trim");
  expect((await cancel(token, [inFirstDelay(delayed), inFirstDelay(ready)])).responses).toEqual([
    { status: "changed", previousState: "delayed" },
    { status: "unchanged", previousState: "ready" },
  ]);
});
