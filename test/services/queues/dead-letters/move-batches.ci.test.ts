/** A redrive out of a dead-letter queue that fails or is interrupted. Deduplication is off, so a copy that is appended twice runs twice. */
import { expect, spyOn, test } from "bun:test";
import { PicoClient } from "../../../../src/client/index.ts";
import { hashKey, partitionOf } from "../../../../src/domain/key-hash.ts";
import { PicoError, unavailable } from "../../../../src/lib/errors.ts";
import { ClusterStreams } from "../../../../src/services/cluster/cluster-streams.ts";
import { DeadLetterMover } from "../../../../src/services/queues/dead-letters/mover.ts";
import { DeadLetterActions } from "../../../../src/services/queues/dead-letters/redrive-and-purge.ts";
import * as deadLetterCalls from "../../../../src/services/queues/dead-letters/wiring.ts";
import { DEAD_LETTER_QUEUE_LABEL } from "../../../../src/wire/queue-settings.ts";
import { PayloadCluster } from "../../payloads/payload-cluster.ts";
import { JobRequests } from "../job-requests.ts";
import { bodiesOf } from "../queue-requests.ts";

const SETTINGS = { deadLetters: "/failed", labels: { [DEAD_LETTER_QUEUE_LABEL]: "failed" }, deduplicationMs: 0, trim: true };
const BODIES = ["a", "b", "c"];
/** The keys in `BODIES` do not all fall into one of this many partitions. */
const PARTITIONS = 3;
const PAST_RETRY_MS = 2100;
const UNFINISHED = "503 an earlier move of dead letters to the source is unfinished";

function deadLetterQueueOf({ cluster, node }: JobRequests): JobRequests {
  return new JobRequests(cluster, node, "failed");
}

async function createWithLetters(cluster: PayloadCluster, partitions?: number): Promise<{ queue: JobRequests; refs: string[] }> {
  const queue = new JobRequests(cluster, await cluster.start());
  if (partitions !== undefined) await queue.node.create("/jobs", { "pico-partitions": String(partitions) });
  await queue.call("PUT", "", SETTINGS);
  await deadLetterQueueOf(queue).call("PUT", "", {});
  const refs = [];
  for (const body of BODIES) refs.push(await queue.post({ body, key: body }));
  await queue.rejectAll();
  await queue.dead();
  return { queue, refs };
}

function failAppends(error: PicoError = new PicoError("unknown_outcome", "the request is lost")) {
  return spyOn(ClusterStreams.prototype, "appendCopies").mockImplementation(() => Promise.reject(error));
}

function refuseAppends() {
  return failAppends(new PicoError("storage_full", "the disk is full"));
}

/** Stores the copies of one partition, and then fails. That partition has the key "a". */
function storeOnePartition(error: PicoError) {
  const { appendCopies } = ClusterStreams.prototype;
  return spyOn(ClusterStreams.prototype, "appendCopies").mockImplementation(async function (name, source, records, ...rest) {
    const part = records.filter(({ key }) => isWithA(Buffer.from(key ?? []).toString()));
    await appendCopies.call(this, name, source, part, ...rest);
    throw error;
  });
}

function isWithA(key: string): boolean {
  return partitionOf(hashKey(Buffer.from(key)), PARTITIONS) === partitionOf(hashKey(Buffer.from("a")), PARTITIONS);
}

function loseResponsesOfAppends() {
  const { appendCopies } = ClusterStreams.prototype;
  return spyOn(ClusterStreams.prototype, "appendCopies").mockImplementation(async function (...values) {
    await appendCopies.apply(this, values);
    throw new PicoError("unknown_outcome", "the response is lost");
  });
}

function failWithdrawals() {
  return spyOn(deadLetterCalls, "discardLetters").mockImplementation(() => Promise.reject(unavailable("the queue is moving")));
}

function loseResponsesOfWithdrawals() {
  const { discardLetters } = deadLetterCalls;
  return spyOn(deadLetterCalls, "discardLetters").mockImplementation(async (...values) => {
    await discardLetters(...values);
    throw new PicoError("unknown_outcome", "the response is lost");
  });
}

const FAILURES = [
  ["the append fails", () => failAppends()],
  ["the response to the append is lost", loseResponsesOfAppends],
  ["the withdrawal fails", failWithdrawals],
  ["the response to the withdrawal is lost", loseResponsesOfWithdrawals],
] as const;

async function failRedrive(queue: JobRequests, inject: () => Disposable): Promise<void> {
  using _failure = inject();
  expect(await queue.errorOf("POST", "/redrive?id=first")).toStartWith("504");
}

async function expectEachMovedOnce(queue: JobRequests, bodies: readonly string[] = BODIES): Promise<void> {
  expect(bodiesOf(await queue.receive()).sort()).toEqual([...bodies]);
  expect([await queue.dead(), await deadLetterQueueOf(queue).receive()]).toEqual([[], []]);
  expect(await queue.describe()).toMatchObject({ ready: 0, dead: 0, stalled: null });
}

test.each(FAILURES)("if %s, a repeat moves and counts each letter once", async (_, inject) => {
  await using cluster = new PayloadCluster();
  const { queue } = await createWithLetters(cluster);
  await failRedrive(queue, inject);
  expect(await queue.call("POST", "/redrive?id=first")).toEqual({ redriven: 3 });
  await expectEachMovedOnce(queue);
});

test.each(FAILURES)("if %s and the node crashes, a repeat moves and counts each letter once", async (_, inject) => {
  await using cluster = new PayloadCluster();
  const { queue } = await createWithLetters(cluster, PARTITIONS);
  await failRedrive(queue, inject);
  const restarted = await queue.restart();
  expect(await restarted.call("POST", "/redrive?id=first")).toEqual({ redriven: 3 });
  await expectEachMovedOnce(restarted);
});

test.each(FAILURES)("if %s, the queue shows that, and finishes the move without a repeat", async (_, inject) => {
  await using cluster = new PayloadCluster();
  const { queue } = await createWithLetters(cluster);
  await failRedrive(queue, inject);
  expect(await queue.describe()).toMatchObject({ stalled: expect.stringContaining("a redrive out of the dead-letter queue") });
  await cluster.clock.advance(PAST_RETRY_MS);
  await expectEachMovedOnce(queue);
});

test.each([0, 21_000])("a move that has failed for %d ms is finished after a crash, although no client uses the queue", async (forMs) => {
  await using cluster = new PayloadCluster();
  const { queue } = await createWithLetters(cluster);
  {
    using _failure = failAppends();
    await queue.errorOf("POST", "/redrive");
    await cluster.clock.advance(forMs);
  }
  const { node } = await queue.restart();
  await cluster.clock.advance(PAST_RETRY_MS);
  expect(bodiesOf(await node.records("/jobs?seq=3"))).toEqual(BODIES);
  expect(await new JobRequests(cluster, node, "failed").receive()).toEqual([]);
});

test("a letter that the dead-letter queue finishes before its copy is appended gets no copy", async () => {
  await using cluster = new PayloadCluster();
  const { queue } = await createWithLetters(cluster);
  await failRedrive(queue, failAppends);
  const failed = deadLetterQueueOf(queue);
  await failed.settle({ ack: [(await failed.receiveOne({ max: 1 })).receipt] });
  expect(await queue.call("POST", "/redrive?id=first")).toEqual({ redriven: 2 });
  await expectEachMovedOnce(queue, ["b", "c"]);
});

test.each([
  ["was refused", refuseAppends],
  ["had an unknown outcome", () => failAppends()],
])("letters can be purged on a full disk after a move that %s, and then get no copies", async (_, inject) => {
  await using cluster = new PayloadCluster();
  const { queue } = await createWithLetters(cluster);
  await failRedrive(queue, inject);
  {
    using _failure = refuseAppends();
    expect(await queue.call("POST", "/purge", { dead: true })).toEqual({ purged: 3 });
  }
  await cluster.clock.advance(PAST_RETRY_MS);
  await expectEachMovedOnce(queue, []);
});

test("a cancel reaches the copy of a letter whose move had an unknown outcome", async () => {
  await using cluster = new PayloadCluster();
  const { queue, refs } = await createWithLetters(cluster);
  await failRedrive(queue, loseResponsesOfAppends);
  expect(await queue.cancel(refs[1])).toMatchObject({ changed: true });
  await expectEachMovedOnce(queue, ["a", "c"]);
});

test.each([
  ["the response to the append is lost", loseResponsesOfAppends],
  ["one partition has its copies", () => storeOnePartition(new PicoError("unknown_outcome", "only some records are stored"))],
])("while %s, a cancel and a purge of the letters fail, and a later cancel reaches the copy", async (_, inject) => {
  await using cluster = new PayloadCluster();
  const { queue, refs } = await createWithLetters(cluster, PARTITIONS);
  {
    using _failure = inject();
    await queue.errorOf("POST", "/redrive");
    expect(await queue.errorOf("DELETE", `/messages/${refs[0]}`)).toStartWith(UNFINISHED);
    expect(await queue.errorOf("POST", "/purge", { dead: true })).toStartWith(UNFINISHED);
  }
  expect(await queue.cancel(refs[0])).toMatchObject({ changed: true });
  await expectEachMovedOnce(queue, ["b", "c"]);
});

test("a cancel that arrives together with a retry of the same letter keeps the job from running", async () => {
  await using cluster = new PayloadCluster();
  const { queue, refs } = await createWithLetters(cluster);
  const cancelBegun = Promise.withResolvers<void>();
  const retryBegun = Promise.withResolvers<void>();
  const { applyToOne } = DeadLetterActions.prototype;
  using _takes = spyOn(DeadLetterActions.prototype, "applyToOne").mockImplementation(function (action, ...rest) {
    if (action === "redrive") retryBegun.resolve();
    return applyToOne.call(this, action, ...rest);
  });
  const { discardLetters } = deadLetterCalls;
  using _discards = spyOn(deadLetterCalls, "discardLetters").mockImplementationOnce(async (...values) => {
    cancelBegun.resolve();
    await retryBegun.promise;
    await cluster.clock.advance(100);
    return discardLetters(...values);
  });
  const cancel = queue.cancel(refs[0]);
  await cancelBegun.promise;
  await queue.call("POST", `/messages/${refs[0]}/retry`);
  expect(await cancel).toMatchObject({ changed: true });
  expect(await queue.receive()).toEqual([]);
});

test("a move that the source refuses does not hold up the next one", async () => {
  await using cluster = new PayloadCluster();
  const { queue, refs } = await createWithLetters(cluster, PARTITIONS);
  const { appendCopies } = ClusterStreams.prototype;
  using _failure = spyOn(ClusterStreams.prototype, "appendCopies").mockImplementation(function (name, source, records, ...rest) {
    const isDown = records.some(({ key }) => Buffer.from(key ?? []).toString() === "a");
    return isDown ? Promise.reject(unavailable("the owner is down")) : appendCopies.call(this, name, source, records, ...rest);
  });
  expect(await queue.errorOf("POST", `/messages/${refs[0]}/retry`)).toEndWith("the owner is down");
  await queue.call("POST", `/messages/${refs[1]}/retry`);
  expect([bodiesOf(await queue.receive()), bodiesOf(await queue.dead())]).toEqual([["b"], ["a", "c"]]);
});

test("a move that must wait for an unfinished one gets a 503 that says so, and does nothing", async () => {
  await using cluster = new PayloadCluster();
  const { queue, refs } = await createWithLetters(cluster);
  {
    using _failure = failAppends();
    await queue.errorOf("POST", `/messages/${refs[0]}/retry`);
    expect(await queue.errorOf("POST", `/messages/${refs[1]}/retry`)).toStartWith(UNFINISHED);
    expect(await queue.errorOf("POST", "/redrive")).toStartWith(UNFINISHED);
  }
  await cluster.clock.advance(PAST_RETRY_MS);
  expect([bodiesOf(await queue.receive()), bodiesOf(await queue.dead())]).toEqual([["a"], ["b", "c"]]);
});

test("if one partition stores its copies and another rejects them, only the rejected letters stay", async () => {
  await using cluster = new PayloadCluster();
  const { queue } = await createWithLetters(cluster, PARTITIONS);
  const rejected = BODIES.filter((body) => !isWithA(body));
  expect(rejected).not.toBeEmpty();
  {
    using _failure = storeOnePartition(new PicoError("bad_request", "a record is invalid"));
    expect(await queue.errorOf("POST", "/redrive")).toBe("400 a record is invalid");
    expect(await queue.describe()).toMatchObject({ stalled: null });
    expect(bodiesOf(await queue.dead())).toEqual(rejected);
  }
  expect(await queue.call("POST", "/redrive")).toEqual({ redriven: rejected.length });
  await expectEachMovedOnce(queue);
});

test.each(["corrupt", "payload_too_large"] as const)("a letter whose copy always fails with %s can be cancelled", async (code) => {
  await using cluster = new PayloadCluster();
  const { queue, refs } = await createWithLetters(cluster);
  await failRedrive(queue, failAppends);
  {
    using _failure = failAppends(new PicoError(code, "the copy cannot be made"));
    expect(await queue.cancel(refs[0])).toMatchObject({ changed: true });
  }
  expect(await queue.call("POST", "/redrive")).toEqual({ redriven: 2 });
  await expectEachMovedOnce(queue, ["b", "c"]);
});

test("a crash of all nodes repeats no move to a topic", async () => {
  await using cluster = new PayloadCluster();
  await cluster.start(2);
  const { queue, refs } = await createWithLetters(cluster, PARTITIONS);
  for (const ref of refs) await queue.call("POST", `/messages/${ref}/retry`);
  const [restarted] = await Promise.all([queue.restart(), cluster.start(2)]);
  await expectEachMovedOnce(restarted);
  expect(await restarted.describe()).toMatchObject({ lost: 0 });
});

test("a move whose response was lost is finished although the source has been closed since", async () => {
  await using cluster = new PayloadCluster();
  const { queue } = await createWithLetters(cluster);
  await failRedrive(queue, loseResponsesOfAppends);
  await new PicoClient({ url: queue.node.url }).stream("/jobs").close();
  expect(await queue.call("POST", "/redrive?id=first")).toEqual({ redriven: 3 });
  await expectEachMovedOnce(queue);
});

test("an unfinished move goes to a new source if the old one has been deleted", async () => {
  await using cluster = new PayloadCluster();
  const { queue } = await createWithLetters(cluster);
  await failRedrive(queue, failAppends);
  await queue.node.delete("/jobs");
  expect(await queue.call("POST", "/redrive?id=first")).toEqual({ redriven: 3 });
  await expectEachMovedOnce(queue);
});

test("a letter can be moved while the database is down", async () => {
  await using cluster = new PayloadCluster();
  const { queue, refs } = await createWithLetters(cluster);
  await queue.call("POST", `/messages/${refs[0]}/retry`);
  await cluster.clock.advance(21_000);
  cluster.isDatabaseDown = true;
  await cluster.during(queue.call("POST", `/messages/${refs[1]}/retry`));
  expect(bodiesOf(await queue.receive())).toEqual(["a", "b"]);
});

test("a retry of one letter that is repeated after an unknown outcome moves it once", async () => {
  await using cluster = new PayloadCluster();
  const { queue, refs } = await createWithLetters(cluster);
  {
    using _failure = loseResponsesOfAppends();
    expect(await queue.errorOf("POST", `/messages/${refs[0]}/retry`)).toStartWith("500");
  }
  await queue.call("POST", `/messages/${refs[0]}/retry`);
  expect([bodiesOf(await queue.receive()), bodiesOf(await queue.dead())]).toEqual([["a"], ["b", "c"]]);
});

test("retries that arrive during a move share the next batch, and a letter that they name twice is moved once", async () => {
  await using cluster = new PayloadCluster();
  const { queue, refs } = await createWithLetters(cluster);
  const retry = (ref: string) => queue.call("POST", `/messages/${ref}/retry`);
  const allWaiting = Promise.withResolvers<void>();
  const { move } = DeadLetterMover.prototype;
  using moves = spyOn(DeadLetterMover.prototype, "move").mockImplementation(function (wanted) {
    if (moves.mock.calls.length === 5) allWaiting.resolve();
    return move.call(this, wanted);
  });
  const firstBegun = Promise.withResolvers<void>();
  const { appendCopies } = ClusterStreams.prototype;
  using appends = spyOn(ClusterStreams.prototype, "appendCopies").mockImplementation(async function (...values) {
    firstBegun.resolve();
    await allWaiting.promise;
    return appendCopies.apply(this, values);
  });
  const first = retry(refs[0]);
  await firstBegun.promise;
  await Promise.all([first, ...[refs[1], refs[2], refs[1], refs[2]].map(retry)]);
  expect(appends.mock.calls.map(([, , records]) => records.length)).toEqual([1, 2]);
  await expectEachMovedOnce(queue);
});

test("letters whose copies a closed source rejects stay letters, and can still be redriven in place", async () => {
  await using cluster = new PayloadCluster();
  const { queue } = await createWithLetters(cluster);
  await new PicoClient({ url: queue.node.url }).stream("/jobs").close();
  expect(await queue.errorOf("POST", "/redrive")).toStartWith("409");
  expect(await queue.describe()).toMatchObject({ dead: 3, stalled: null });
  await queue.call("PATCH", "", { trim: false, labels: { [DEAD_LETTER_QUEUE_LABEL]: null } });
  expect(await queue.call("POST", "/redrive")).toEqual({ redriven: 3 });
  await expectEachMovedOnce(queue);
});
