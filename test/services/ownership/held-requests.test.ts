/** Requests that arrive at a surviving node while their owner is dead. */
import { expect, test } from "bun:test";
import { OWNER_SILENCE_MS } from "../../../src/domain/limits.ts";
import { HOLD_CHECK_MS } from "../../../src/services/ownership/request-holds.ts";
import { eventually } from "../../support/eventually.ts";
import { PayloadCluster, type PayloadNode } from "../payloads/payload-cluster.ts";
import { bodiesOf, QueueRequests, receiptsOf } from "../queues/queue-requests.ts";
import { ownerOf, startTransfer } from "./node-group.ts";

async function untilHeld(node: PayloadNode, count: number): Promise<void> {
  await eventually(() => node.core.holds.count === count);
}

function post(node: PayloadNode, path: string, body: string, signal: AbortSignal | null = null): Promise<Response> {
  return fetch(node.url + path, { method: "POST", body, redirect: "manual", signal });
}

/** The successor is the live node with the lowest id. */
async function startNodes(cluster: PayloadCluster) {
  return { successor: await cluster.start(1), bystander: await cluster.start(2), victim: await cluster.start(3) };
}

async function move(cluster: PayloadCluster, via: PayloadNode, name: string, nodeId: number): Promise<void> {
  await cluster.clock.advance(500);
  if (ownerOf(via.core, name) !== nodeId) await startTransfer(via.core, name, nodeId);
  while (ownerOf(via.core, name) !== nodeId) await cluster.clock.advance(100);
}

test("an append is held, and then served by the successor or redirected to it, unless its client has left", async () => {
  await using cluster = new PayloadCluster();
  const { successor, bystander, victim } = await startNodes(cluster);
  await victim.create("/a");
  await post(victim, "/a", "before");
  victim.core.abandon();
  await cluster.clock.advance(OWNER_SILENCE_MS + 1500);

  const leaving = new AbortController();
  const abandoned = post(successor, "/a", "abandoned", leaving.signal).catch(() => null);
  await untilHeld(successor, 1);
  leaving.abort();
  await abandoned;
  await untilHeld(successor, 0);

  const responses = Promise.all([post(successor, "/a", "during"), post(bystander, "/a", "redirected")]);
  await Promise.all([untilHeld(successor, 1), untilHeld(bystander, 1)]);
  const [served, redirected] = await cluster.during(responses);
  expect([served.status, redirected.status, redirected.headers.get("location")]).toEqual([200, 307, `${successor.url}/a`]);
  expect((await successor.records("/a")).map(({ body }) => body)).toEqual(["before", "during"]);
});

test("a topic's dead partition holds its appends, but neither the appends nor the reads of the others", async () => {
  await using cluster = new PayloadCluster();
  const { bystander, victim } = await startNodes(cluster);
  await bystander.create("/t", { "pico-partitions": "2" });
  const { view } = bystander.core.metadata;
  const [healthy = "", dead = ""] = (view.topics.byName("/t")?.active ?? []).map((streamId) => view.streamById(streamId)?.name);
  await cluster.during(Promise.all([0, 1].map((partition) => fetch(`${bystander.url}/t?partition=${partition}`))));
  await move(cluster, bystander, healthy, 2);
  await move(cluster, bystander, dead, 3);
  victim.core.abandon();

  const reading = bystander.records("/t");
  await untilHeld(bystander, 1);
  expect((await post(bystander, "/t?partition=0", "healthy")).status).toBe(200);
  await cluster.clock.advance(HOLD_CHECK_MS);
  expect(await reading).toMatchObject([{ body: "healthy" }]);

  const records = Array.from({ length: 20 }, (_, at) => ({ key: `k${at}`, body: "both" }));
  await cluster.clock.advance(OWNER_SILENCE_MS + 1500);
  const appends = Array.from(records, ({ key, body }) =>
    fetch(`${bystander.url}/t`, { method: "POST", body, headers: { "pico-key": key } }),
  );
  const statuses = (await cluster.during(Promise.all(appends))).map(({ status }) => status);
  expect(statuses).toEqual(records.map(() => 200));
  expect(await cluster.during(bystander.records("/t"))).toHaveLength(1 + records.length);
});

test("a receive and an acknowledgement that find the coordinator's port closed succeed after the failover", async () => {
  await using cluster = new PayloadCluster();
  const { bystander, victim } = await startNodes(cluster);
  const atVictim = new QueueRequests(cluster, victim);
  await atVictim.call("PUT", "");
  await atVictim.sendAll(["first", "second"]);
  const leased = await atVictim.receive({ max: 1 });
  await cluster.clock.advance(500);
  victim.core.abandon();

  const queue = new QueueRequests(cluster, bystander);
  const calls = Promise.all([queue.receive(), queue.call("POST", "/settle", { ack: receiptsOf(leased) })]);
  await untilHeld(bystander, 2);
  const [received, settled] = await cluster.during(calls);
  expect(bodiesOf(received)).toEqual(["second"]);
  expect(settled).toMatchObject({ stale: [] });
});
