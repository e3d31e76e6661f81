/** An id that our own code has made up only guards against a repeat of one send, so it outlasts a death. */
import { expect, test } from "bun:test";
import { HOUR_MS, PayloadCluster } from "../../payloads/payload-cluster.ts";
import { JobRequests } from "../job-requests.ts";
import { deadJob, kill } from "../recovery/dead-jobs.ts";
import { Family } from "../workflows/children/family.ts";

const WINDOW_MS = 60_000;
const SETTINGS = { deduplicationMs: WINDOW_MS, leaseMs: 12 * HOUR_MS };
const OF_DASHBOARD = "pico-dashboard-3w5e11264sgsf";
const INHERITED = `abc-0-7-1798677346061-${"0f".repeat(12)}`;

test.each([
  [INHERITED, "duplicate"],
  [OF_DASHBOARD, "duplicate"],
  ["dashboard-7", "ready"],
  ["abc-0-7-1798677346061-charge", "ready"],
])("after a death, and long after the send of a job that has just succeeded, a job with the id %s is %s", async (id, fate) => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  await deadJob(queue, [], { id });
  expect(await queue.fates(await queue.post({ id }))).toEqual([fate]);
  await queue.ackAll();
  await cluster.skip(2 * WINDOW_MS);
  await queue.post({ id });
  const { receipt } = await queue.receiveOne();
  await cluster.skip(2 * WINDOW_MS);
  await queue.settle({ ack: [receipt] });
  await cluster.clock.advance(10);
  expect(await queue.fates(await queue.post({ id }))).toEqual([fate]);
});

test("the repeat of the dashboard's private send returns the first job, even if that has died", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  const send = async () => (await queue.call("POST", "/messages", { body: "again", id: OF_DASHBOARD, private: true })).ref;
  const ref = await send();
  await kill(queue, await queue.receiveOne());
  await cluster.clock.advance(10);
  expect(await send()).toBe(ref);
});

test.each(["before", "after"])("a dead child's chosen id is free only for other parents, %s a restart", async (when) => {
  await using family = await Family.create();
  const parent = await family.startParent();
  await family.sendChild(parent, { id: "a" });
  await kill(family.children, await family.children.receiveOne());
  await family.cluster.clock.advance(10);
  if (when === "after") await family.restart();
  const repeat = await family.sendChild(parent, { id: "a" });
  const ofOther = await family.sendChild(await family.startParent(), { id: "a" });
  expect(await family.children.fates(repeat, ofOther)).toEqual(["duplicate", "ready"]);
});
