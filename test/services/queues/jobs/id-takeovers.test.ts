/** Which of two jobs has an id, when the queue reads one of them early or late. */
import { expect, test } from "bun:test";
import { eventually } from "../../../support/eventually.ts";
import { HOUR_MS, PayloadCluster } from "../../payloads/payload-cluster.ts";
import { JobRequests } from "../job-requests.ts";
import { deadJob, kill, rerun, step } from "../recovery/dead-jobs.ts";
import { Family } from "../workflows/children/family.ts";

const WINDOW_MS = 60_000;
const SETTINGS = { deduplicationMs: WINDOW_MS, leaseMs: 12 * HOUR_MS };

test("a rerun's replacement holds the id even if a waiting worker has the queue read it before the commit", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  const dead = await deadJob(queue, [step("first")], { id: "a" });
  const waiting = queue.receiveOne({ waitMs: 20_000 });
  const replacement = await rerun(queue, dead.ref);
  expect((await cluster.during(waiting)).ref).toBe(replacement);
  await cluster.skip(2 * WINDOW_MS);
  expect([await queue.fates(await queue.post({ id: "a" })), await queue.refOf("a")]).toEqual([["duplicate"], replacement]);
});

test("in a compacted source, a job that may replace a waiting one is not dropped after the window from the send", async () => {
  await using cluster = new PayloadCluster();
  const queue = new JobRequests(cluster, await cluster.start());
  await queue.node.create("/jobs", { "pico-compact": "true" });
  await queue.call("PUT", "", SETTINGS);
  const send = () => queue.post({ id: "a", key: "k", delayMs: HOUR_MS });
  expect(await queue.fates(await send(), await send())).toEqual(["delayed", "duplicate"]);
  await cluster.skip(2 * WINDOW_MS);
  const later = await send();
  expect([await queue.fates(later), await queue.refOf("a")]).toEqual([["delayed"], later]);
});

test("a rerun's grandchild takes the id from the dead grandchild of the first run", async () => {
  await using family = await Family.create();
  const { parents, children } = family;
  const parent = await family.calling([{}]);
  const child = await children.receiveOne();
  await family.sendChild(child, { id: "a" });
  await kill(children, await children.receiveOne());
  await kill(children, child);
  await family.untilOpen(parent, 0);
  await kill(parents, parent);
  await rerun(parents, parent.ref);
  await family.sendChild(await parents.receiveOne());
  const grandchild = await family.sendChild(await children.receiveOne(), { id: "a" });
  expect(await children.fates(grandchild)).toEqual(["ready"]);
});

test.each(["the parent's queue is gone", "the dead letter is trimmed"])("a rerun's child takes the id if %s", async (trouble) => {
  await using family = await Family.create();
  const { parents, children } = family;
  const parent = await family.calling([{ id: "a" }]);
  await kill(children, await children.receiveOne());
  await family.untilOpen(parent, 0);
  await kill(parents, parent);
  await rerun(parents, parent.ref);
  const replacement = await parents.receiveOne();
  if (trouble === "the dead letter is trimmed") await children.node.trim("/children/dead", 1);
  else expect((await parents.fetch("DELETE", "")).ok).toBe(true);
  expect(await children.fates(await family.sendChild(replacement, { id: "a" }))).toEqual(["ready"]);
});

test.each(["succeeded", "been cancelled", "been cancelled unread"])(
  "an id does not return to an old dead letter once a newer job has %s",
  async (end) => {
    await using cluster = new PayloadCluster();
    let queue = await JobRequests.create(cluster, SETTINGS);
    const dead = await deadJob(queue, [], { id: "a" });
    await cluster.skip(2 * WINDOW_MS);
    if (end === "been cancelled unread") for (let page = 0; page < 12; page++) await queue.sendAll(Array(1000).fill("backlog"));
    const successor = await queue.post({ id: "a" });
    if (end === "succeeded") await queue.ackAll();
    else await queue.cancel(successor);
    await cluster.skip(2 * WINDOW_MS);
    queue = await queue.restart();
    expect([await queue.refOf("a"), await queue.fates(dead.ref)]).toEqual([null, ["dead"]]);
    expect(await queue.call("POST", "/redrive")).toEqual({ redriven: 0, skipped: 1 });
    await queue.call("POST", `/messages/${dead.ref}/retry`);
    expect(await queue.refOf("a")).toBe(dead.ref);
  },
);

test("the queues of a node share its limit of ids, and each keeps a few of its own", async () => {
  await using cluster = new PayloadCluster();
  cluster.budgets = { ...cluster.budgets, queueUnfinishedIds: 5, queueIds: 2 };
  const large = await JobRequests.create(cluster, SETTINGS);
  const small = new JobRequests(cluster, large.node, "small");
  await small.call("PUT", "", SETTINGS);
  for (const queue of [large, small]) {
    for (const id of queue === large ? "abcde" : "abc") await queue.post({ id, delayMs: HOUR_MS });
    await queue.describe();
  }
  expect([(await large.describe()).forgottenIds, (await small.describe()).forgottenIds]).toEqual([0, 1]);
  expect((await large.fetch("DELETE", "")).ok).toBe(true);
  await eventually(async () => (await small.fetch("GET", "/ref?id=unknown")).ok);
  expect(await small.refOf("c")).not.toBeNull();
});
