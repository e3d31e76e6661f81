import { describe, expect, spyOn, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { Coordinator } from "../../../../src/services/queues/coordinator/coordinator.ts";
import { JobVerdicts } from "../../../../src/services/queues/erasure/job-verdicts.ts";
import { JobKeys } from "../../../../src/services/queues/results/storage/base/job-keys.ts";
import { Repacker } from "../../../../src/services/queues/results/storage/moves/repacker.ts";
import { QUEUE_LOOKAHEAD } from "../../../../src/wire/queue-settings.ts";
import { holdersOf } from "../../erasure/stored-bytes.ts";
import { HOUR_MS, PayloadCluster } from "../../payloads/payload-cluster.ts";
import { JobRequests } from "../job-requests.ts";
import {
  eventsOf,
  INLINE_MS_MAX,
  LONG_MS,
  ownStreams,
  pass,
  placeOf,
  report,
  SETTINGS,
  stepsOf,
  streamsWith,
  TTL_MS,
} from "../results/storage/moves/parking/parked-jobs.ts";
import { LARGE_VALUE, Taker } from "../workflows/messages/takers.ts";
import { createSibling, erase, followErasure, postDead, untilTrimmed } from "./erasing.ts";

const KEY = "ann@example.com";
const SECRET = "12 Secret Street";
const UNKEPT = { ...SETTINGS, keepFinishedMs: 0, trim: true };

const valuesOf = (records) => records.flatMap(({ value }) => value ?? []);

async function storeStep(queue, { ref, receipt }, value, from = 0) {
  const step = { type: "step", name: `step ${from}`, value };
  expect(await queue.call("POST", `/messages/${ref}/steps`, { receipt, from, step })).toMatchObject({ stored: true });
}

/** The job has the value as its progress and as a step. */
async function running(queue, key, value) {
  await queue.post({ key, output: true });
  const job = await queue.receiveOne();
  await report(queue, job, { seq: 0, progress: [value] });
  await storeStep(queue, job, value);
  return job;
}

async function finish(queue, job, result) {
  await report(queue, job, { result });
  await queue.settle({ ack: [job.receipt] });
  return job;
}

async function succeeded(queue, key, value) {
  return finish(queue, await running(queue, key, value), value);
}

async function asleep(queue, key, value) {
  const job = await running(queue, key, value);
  await queue.settle({ snooze: [{ receipt: job.receipt, delayMs: LONG_MS }] });
  return job;
}

function start({ cluster, node, source }) {
  return cluster.during(node.core.erasures.start(source, [Buffer.from(KEY)]));
}

/** Returns the last status. */
async function untilGone(queue) {
  const { cluster, node, source } = queue;
  await followErasure(queue, ({ milestone }) => milestone !== "started");
  for (let round = 0; ; round++) {
    const status = await cluster.during(node.core.erasures.status(source));
    if (status.milestone === "gone") return status;
    if (round === 100) throw new Error(`the erasure is stuck: ${JSON.stringify(status)}`);
    await cluster.clock.advance(5000);
  }
}

const holders = ({ cluster, node }, text) => holdersOf(cluster, node.core, text);

/** Erases the key, and checks that the store had the secret before, and has neither that nor the key afterwards. */
async function eraseSecret(queue) {
  expect(await holders(queue, SECRET)).not.toEqual([]);
  await start(queue);
  const status = await untilGone(queue);
  expect([await holders(queue, SECRET), await holders(queue, KEY)]).toEqual([[], []]);
  return status;
}

/** An upload leaves out what has been deleted or trimmed by then. Any erasure makes the node upload its records. */
async function uploadAll({ cluster, node }) {
  const unrelated = new JobRequests(cluster, node, "unrelated");
  await node.create(unrelated.source);
  // Without this, a merge would soon replace the object, because most of it is dead.
  await unrelated.send(randomBytes(100_000).toString("base64"));
  await erase(unrelated);
}

async function tailOf(queue, prefix) {
  const [{ name }] = streamsWith(queue, prefix);
  return (await queue.node.core.streams.head(name)).nextOffset;
}

/**
 * A second queue runs the record of a finished job with the key, and stores the secret in a step. That job dies and is rerun, and its
 * replacement is cancelled after its copy of the step has been parked. `sleeper` keeps that pack from being trimmed.
 */
async function cancelledRerunOfCopy(cluster) {
  const queue = await JobRequests.create(cluster, { ...UNKEPT, finishedJobs: "/finished" });
  const reader = await createSibling(queue, "reader", { ...UNKEPT, source: "/finished" });
  const sleeper = await asleep(reader, "bob", "asleep");
  await succeeded(queue, KEY, "result");
  await pass(queue, 0);
  const job = await reader.receiveOne();
  await storeStep(reader, job, SECRET);
  await reader.settle({ reject: [{ receipt: job.receipt, error: "bad" }] });
  await reader.dead();
  const replacement = await cluster.during(reader.call("POST", `/messages/${job.ref}/rerun`, { keepSteps: true }));
  await pass(reader, INLINE_MS_MAX);
  expect(valuesOf(await stepsOf(reader, replacement))).toEqual([SECRET]);
  await reader.cancel(replacement.ref);
  await pass(reader, INLINE_MS_MAX, 3);
  return { queue, reader, sleeper };
}

const mentionsResults = ({ unreached }) => unreached.some((line) => line.includes("results"));

describe("an erasure removes the output of a job that is not kept", () => {
  test("from the queue's state", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, UNKEPT);
    const other = await running(queue, "bob", "other");
    const erased = await succeeded(queue, KEY, SECRET);
    expect(mentionsResults(await eraseSecret(queue))).toBe(false);
    expect(await eventsOf(queue, erased)).toEqual([]);
    expect(valuesOf(await eventsOf(queue, other))).toEqual(["other"]);
  });

  test("from a pack, after its record has been trimmed, and the neighbours expire when they would have", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, UNKEPT);
    const earlier = await succeeded(queue, "bob", "earlier");
    await pass(queue, 0);
    const erased = await succeeded(queue, KEY, SECRET);
    const read = await succeeded(queue, undefined, "read");
    const unread = await succeeded(queue, "bob", "unread");
    await untilTrimmed(queue);
    await pass(queue, 0.6 * TTL_MS);
    await eraseSecret(queue);

    const restarted = await queue.restart();
    expect(await eventsOf(restarted, erased)).toEqual([]);
    expect(valuesOf(await eventsOf(restarted, earlier))).toEqual(["earlier", "earlier"]);
    await pass(restarted, 0.3 * TTL_MS);
    expect(valuesOf(await eventsOf(restarted, read))).toEqual(["read", "read"]);
    await pass(restarted, 0.3 * TTL_MS);
    expect(await eventsOf(restarted, unread)).toEqual([]);
    expect(valuesOf(await eventsOf(restarted, read))).toEqual(["read", "read"]);
  });

  test("but not those that a delete of the queue must keep, on either side of the erased pack", async () => {
    await using cluster = new PayloadCluster();
    await (await cluster.start()).create("/jobs");
    const queue = await JobRequests.create(cluster, UNKEPT);
    await succeeded(queue, "bob", "first block");
    await queue.sendAll(Array(128).fill("plain"));
    await queue.ackAll();
    await pass(queue, 0);
    await succeeded(queue, KEY, SECRET);
    await succeeded(queue, "bob", "second block");
    await pass(queue, 0);
    await eraseSecret(queue);
    await cluster.during(queue.fetch("DELETE", ""));
    const values = await Promise.all(ownStreams(queue).map(async (name) => valuesOf(await queue.eventsOf(name)).at(-1)));
    expect(values).toEqual(["first block", "second block"]);
  });

  test.each(["exists", "has been deleted", "has expired"])("from a stream of its own that %s", async (fate) => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, UNKEPT);
    const stream = await queue.openOutput(await queue.post({ key: KEY, output: true }));
    const job = await queue.receiveOne();
    await storeStep(queue, job, SECRET + LARGE_VALUE);
    await finish(queue, job, SECRET);
    const other = await running(queue, "bob", "other");
    const otherStream = await queue.openOutput(other.ref);
    await uploadAll(queue);
    if (fate === "has been deleted") await queue.node.delete(stream);
    if (fate === "has expired") await pass(queue, 1.2 * TTL_MS, 7);
    const restarted = await queue.restart();
    await eraseSecret(restarted);
    expect(ownStreams(restarted)).toEqual([otherStream]);
    expect(valuesOf(await restarted.eventsOf(otherStream))).toEqual(["other"]);
  });

  test("that has been discarded", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, UNKEPT);
    await succeeded(queue, KEY, SECRET);
    await pass(queue, 0);
    await uploadAll(queue);
    await cluster.during(queue.call("POST", "/discard-results", { before: cluster.clock.nowMs() }));
    await eraseSecret(queue);
  });

  test("whose first event came after its node had restarted", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, UNKEPT);
    await queue.post({ key: KEY, output: true });
    const job = await queue.receiveOne();
    const restarted = await queue.restart();
    await finish(restarted, job, SECRET);
    await untilTrimmed(restarted);
    await eraseSecret(restarted);
  });

  test("but not that of a later send", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, UNKEPT);
    await succeeded(queue, KEY, SECRET);
    await start(queue);
    const later = await succeeded(queue, KEY, "later");
    await untilGone(queue);
    expect(await holders(queue, SECRET)).toEqual([]);
    expect(valuesOf(await eventsOf(queue, later))).toEqual(["later", "later"]);
  });
});

describe("an erasure removes", () => {
  test("parked steps, also of a job that has ended, and moves only the sleepers that share their packs", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, UNKEPT);
    const far = [];
    while (far.length < 10) far.push(await asleep(queue, "bob", "x".repeat(20_000)));
    await pass(queue, INLINE_MS_MAX);
    const ended = await asleep(queue, KEY, SECRET);
    const near = await asleep(queue, "bob", "near");
    await pass(queue, INLINE_MS_MAX);
    await queue.cancel(ended.ref);
    const sleeper = await asleep(queue, KEY, SECRET);
    await pass(queue, INLINE_MS_MAX);
    expect(await placeOf(queue, sleeper)).toBe("parked");
    const packCount = await tailOf(queue, "parked ");

    await eraseSecret(queue);
    expect(await tailOf(queue, "parked ")).toBe(packCount + 1);
    const restarted = await queue.restart();
    expect(valuesOf([...(await stepsOf(restarted, near)), ...(await eventsOf(restarted, near))])).toEqual(["near", "near"]);
    for (const job of far) expect(await stepsOf(restarted, job)).toHaveLength(1);
    expect(await stepsOf(restarted, sleeper)).toEqual([]);
  });

  test("the parked steps that a rerun has copied, by their key, after the replacement has ended", async () => {
    await using cluster = new PayloadCluster();
    const { queue } = await cancelledRerunOfCopy(cluster);
    using keyTests = spyOn(JobVerdicts.prototype, "mayHaveErasedKey");
    await eraseSecret(queue);
    expect(keyTests.mock.calls.map(([jobKey]) => jobKey)).not.toContain(undefined);
  });

  test("the signal of a job that is deep in the backlog, and not that of its neighbour", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, UNKEPT);
    for (let count = 0; count < 3 * QUEUE_LOOKAHEAD; count += 1000) await queue.sendAll(Array(1000).fill("plain"));
    const erased = await queue.post({ key: KEY });
    const other = await queue.post({ key: "bob" });
    await cluster.during(queue.call("POST", `/messages/${erased}/signals`, { name: "address", value: SECRET }));
    await cluster.during(queue.call("POST", `/messages/${other}/signals`, { name: "address", value: "other" }));
    await eraseSecret(queue);
    expect(valuesOf(await stepsOf(queue, { ref: other }))).toEqual(["other"]);
  });

  test("a job's last error, and its key from a pause that goes on", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, { ...UNKEPT, fair: true });
    await queue.post({ key: KEY });
    await queue.settle({ retry: [{ receipt: (await queue.receiveOne()).receipt, delayMs: HOUR_MS, error: SECRET }] });
    await queue.call("POST", "/pause-key", { key: KEY, forMs: HOUR_MS });
    await eraseSecret(queue);
    await queue.post({ key: KEY });
    expect(await queue.receive()).toEqual([]);
  });

  /** The taker is the dead letter of another source's job with the same key. */
  async function takeErasedLetter(cluster, firstStep) {
    const queue = await JobRequests.create(cluster, { ...UNKEPT, deadLetters: "/failed" });
    const sibling = await createSibling(queue, "sibling", { deadLetters: "/failed" });
    await postDead(sibling, { key: KEY, body: "0" });
    const taker = await Taker.receive(await createSibling(queue, "failed", { ...SETTINGS, ordered: true }));
    await taker.step("first step", firstStep);
    await postDead(queue, { key: KEY, body: JSON.stringify(SECRET) });
    await postDead(sibling, { key: KEY, body: '"other"' });
    await taker.queue.describe();
    expect([await taker.next("first"), await taker.next("second")]).toEqual([SECRET, "other"]);
    return { queue, taker };
  }

  test.each(["inline", "parked"])("a message from the %s steps of a job that stays, and goes on", async (place) => {
    await using cluster = new PayloadCluster();
    const { queue, taker } = await takeErasedLetter(cluster, 1);
    await taker.snooze();
    if (place === "parked") await pass(taker.queue, INLINE_MS_MAX);
    await start(queue);
    expect(mentionsResults(await untilGone(queue))).toBe(false);
    expect(await holders(queue, SECRET)).toEqual([]);
    expect(await taker.messages()).toEqual([null, "other"]);

    await pass(taker.queue, HOUR_MS);
    const woken = await Taker.receive(taker.queue);
    await woken.exchange();
    expect(await woken.step("reply")).toMatchObject({ status: "running", stored: true });
  });

  test("no message from steps that have a stream of their own, and says so", async () => {
    await using cluster = new PayloadCluster();
    const { queue, taker } = await takeErasedLetter(cluster, LARGE_VALUE);
    await start(queue);
    expect(mentionsResults(await untilGone(queue))).toBe(true);
    expect(await taker.messages()).toEqual([SECRET, "other"]);
  });

  test("the messages that an erased job has taken", async () => {
    await using cluster = new PayloadCluster();
    const taker = await Taker.start(cluster, UNKEPT, { key: KEY });
    await taker.send(SECRET, { key: KEY });
    await taker.next("first");
    await taker.snooze();
    await pass(taker.queue, INLINE_MS_MAX);
    await eraseSecret(taker.queue);
  });
});

test("an erasure rewrites no object for other deleted streams, if no job of the queue has had a stream of its own", async () => {
  await using cluster = new PayloadCluster();
  const deleted = new JobRequests(cluster, await cluster.start(), "deleted");
  await deleted.node.create(deleted.source);
  await deleted.send("of another stream");
  await uploadAll(deleted);
  await deleted.node.delete(deleted.source);
  const queue = await JobRequests.create(cluster, UNKEPT);
  await succeeded(queue, KEY, SECRET);
  await eraseSecret(queue);
  expect(await holders(queue, "of another stream")).toHaveLength(1);
});

describe("a node that is killed during an erasure leaves the neighbours their results and steps", () => {
  test.each([
    ["after new packs have been appended", Repacker.prototype, "repack"],
    ["after the state has been trimmed", Coordinator.prototype, "trimState"],
  ])("%s", async (_, prototype, method) => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, UNKEPT);
    await succeeded(queue, KEY, SECRET);
    await asleep(queue, KEY, SECRET);
    const finished = await succeeded(queue, "bob", "finished");
    const sleeper = await asleep(queue, "bob", "asleep");
    await pass(queue, INLINE_MS_MAX);

    const original = prototype[method];
    let isReached = false;
    using _spy = spyOn(prototype, method).mockImplementationOnce(async function (...parameters) {
      await original.apply(this, parameters);
      isReached = true;
      await new Promise(() => {});
    });
    await start(queue);
    await followErasure(queue, () => isReached);
    const restarted = await queue.restart();
    await untilGone(restarted);
    expect(await holders(restarted, SECRET)).toEqual([]);
    expect(valuesOf(await eventsOf(restarted, finished))).toEqual(["finished", "finished"]);
    expect(valuesOf(await stepsOf(restarted, sleeper))).toEqual(["asleep"]);
  });
});

describe("what was stored without its job's key", () => {
  async function withoutKeys(store) {
    using _ = spyOn(JobKeys.prototype, "find").mockReturnValue(undefined);
    return await store();
  }

  test("is erased if the job's record was still in the source", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, { ...UNKEPT, trim: false });
    const other = await withoutKeys(async () => {
      await succeeded(queue, KEY, SECRET);
      await asleep(queue, KEY, SECRET);
      await asleep(queue, "bob", "asleep");
      return succeeded(queue, "bob", "other");
    });
    await pass(queue, INLINE_MS_MAX);
    expect(mentionsResults(await eraseSecret(queue))).toBe(false);
    expect(valuesOf(await eventsOf(queue, other))).toEqual(["other", "other"]);
  });

  test("is erased from an outdated parked copy, even if nothing says where its job came from", async () => {
    await using cluster = new PayloadCluster();
    const { queue, reader, sleeper } = await withoutKeys(() => cancelledRerunOfCopy(cluster));
    await eraseSecret(queue);
    expect(valuesOf(await stepsOf(reader, sleeper))).toEqual(["asleep"]);
  });

  test("stays, and is reported, if the record has been trimmed", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, UNKEPT);
    const unknown = await withoutKeys(() => succeeded(queue, "bob", "other"));
    await untilTrimmed(queue);
    await start(queue);
    expect(mentionsResults(await untilGone(queue))).toBe(true);
    expect(valuesOf(await eventsOf(queue, unknown))).toEqual(["other", "other"]);
  });
});
