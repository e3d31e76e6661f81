/** A node with more abandoned groups than it is cheap to load. */
import { expect, spyOn, test } from "bun:test";
import { SAMPLE_INTERVAL_MS, SAMPLED_MAX } from "../../../src/node/admin/metrics/coordinator-sampler.ts";
import { GroupSampler } from "../../../src/node/admin/metrics/group-sampler.ts";
import type { NodeCore } from "../../../src/node/core/node-core.ts";
import { UNMARKED_GROUPS_MAX } from "../../../src/services/groups/catalog/directory.ts";
import { Coordinator } from "../../../src/services/groups/coordinator/coordinator.ts";
import { groupStreamName } from "../../../src/services/groups/core/group-service.ts";
import { markOf } from "../../../src/services/groups/core/mark-format.ts";
import { GroupExpiry } from "../../../src/services/groups/expiry.ts";
import { settled } from "../../support/manual-clock.ts";
import { silentLog } from "../../support/silent-log.ts";
import { create, NodeGroup } from "../ownership/node-group.ts";
import { joinRequest } from "./classic/requests.ts";

const NEVER = new AbortController().signal;
const DAY_MS = 86_400_000;
const ABANDONED = Array.from({ length: Math.max(SAMPLED_MAX, UNMARKED_GROUPS_MAX) + 20 }, (_, at) => `console-consumer-${at}`);

/** Returns the function with which the member leaves. */
async function consume({ groups: { classic } }: NodeCore, group: string, streamId: number, protocolType = "consumer") {
  const { memberId } = await classic.join(group, { ...joinRequest(null, { sessionTimeoutMs: 600_000 }), protocolType }, NEVER);
  const claim = { memberId, instanceId: null, generation: 1 };
  const shares = new Map([[memberId, { assignment: "", assigned: [] }]]);
  await classic.sync(group, { ...claim, protocolType: null, protocolName: null, shares }, NEVER);
  await classic.commit(group, { offsets: [[streamId, 0, null]], deletedOffsets: [] }, claim);
  return () => classic.leave(group, [claim]);
}

async function abandonGroups(node: NodeCore, streamId: number): Promise<void> {
  await settled(Promise.all(ABANDONED.map(async (group) => (await consume(node, group, streamId))())));
}

function countMarks({ metadata: { view } }: NodeCore): number {
  return view.listStreams(groupStreamName(""), null, 1000).filter((entry) => markOf(entry) !== null).length;
}

async function restart(nodes: NodeGroup, node: NodeCore): Promise<NodeCore> {
  node.abandon();
  return nodes.start(1);
}

async function sampledGroups(nodes: NodeGroup, node: NodeCore): Promise<string[]> {
  const sampler = new GroupSampler(nodes.clock, silentLog, () => node);
  sampler.start();
  await nodes.clock.advance(SAMPLE_INTERVAL_MS);
  await nodes.until("the groups are sampled", () => sampler.latest.groups.length > 0);
  sampler.stop();
  return sampler.latest.groups.map(({ group }) => group);
}

/** Runs one round as if `afterMs` had passed. */
async function expire(nodes: NodeGroup, node: NodeCore, afterMs: number): Promise<void> {
  const databaseNowMs = () => node.metadata.databaseNowMs() + afterMs;
  const metadata = { view: node.metadata.view, databaseNowMs, isLeaseHeld: true, isDatabaseClockSteady: true };
  const rules = { offsetsRetentionMs: null, isOwn: () => true, isAllowed: () => true, onFatal: () => {} };
  const { loop } = new GroupExpiry({ clock: nodes.clock, log: silentLog, metadata, streams: node.streams, groups: node.groups, ...rules });
  loop.start();
  await nodes.until("a round has ended", () => loop.loopStats.lastSuccessMs !== null);
  await loop.stop();
}

test("after a restart, neither a list nor expiry loads an abandoned group, and the list is still exact", async () => {
  using nodes = new NodeGroup();
  let node = await nodes.start(1);
  const { streamId } = (await create(node, "/orders")).info;
  await abandonGroups(node, streamId);
  await settled(consume(node, "connector", streamId, "connect").then((leave) => leave()));
  await settled(consume(node, "workers", streamId));
  await nodes.until("all groups have marks", () => countMarks(node) === ABANDONED.length + 2);
  using loads = spyOn(Coordinator, "load");
  node = await restart(nodes, node);
  const listed = await settled(node.groups.overviews([...ABANDONED, "connector", "workers"]));
  await expire(nodes, node, 2 * DAY_MS);
  expect(loads.mock.calls.map(([, name]) => name)).toEqual([groupStreamName("workers")]);
  expect(listed).toHaveLength(ABANDONED.length + 2);
  expect(listed).toContainValues([
    { group: "workers", protocol: "classic", protocolType: "consumer", state: "Stable" },
    { group: "connector", protocol: "classic", protocolType: "connect", state: "Empty" },
    { group: "console-consumer-7", protocol: "classic", protocolType: "consumer", state: "Empty" },
  ]);

  await settled(node.streams.delete("/orders"));
  await expire(nodes, node, 2 * DAY_MS);
  expect((await settled(node.groups.list({ prefix: "", accepts: null }, null, 10))).groups).toEqual(["workers"]);
});

test("a list loads a bounded number of the groups that have no mark, and the others get theirs in the background", async () => {
  using nodes = new NodeGroup();
  let node = await nodes.start(1, { isRetentionPaused: true });
  await abandonGroups(node, (await create(node, "/orders")).info.streamId);
  node.abandon();
  node = await nodes.start(1, { isRetentionPaused: true });
  expect(countMarks(node)).toBe(0);
  using loads = spyOn(Coordinator, "load");
  expect(await settled(node.groups.overviews(ABANDONED))).toHaveLength(ABANDONED.length);
  expect(loads).toHaveBeenCalledTimes(UNMARKED_GROUPS_MAX);
  await expire(nodes, node, 0);
  await nodes.until("all groups have marks", () => countMarks(node) === ABANDONED.length);
});

test("abandoned groups take the metrics of neither a live group nor one whose members have stopped", async () => {
  using nodes = new NodeGroup();
  let node = await nodes.start(1);
  const { streamId } = (await create(node, "/orders")).info;
  const leave = await settled(consume(node, "stopped", streamId));
  await nodes.clock.advance(65_000);
  await settled(leave());
  await abandonGroups(node, streamId);
  await settled(consume(node, "workers", streamId));
  const sampled = await sampledGroups(nodes, node);
  expect(sampled).toContainValues(["stopped", "workers"]);
  expect(sampled).toHaveLength(SAMPLED_MAX + 2);
  node = await restart(nodes, node);
  expect(await sampledGroups(nodes, node)).toContainValues(["stopped", "workers"]);
});

test("every live group has metrics, however many there are", async () => {
  using nodes = new NodeGroup();
  const node = await nodes.start(1);
  const { streamId } = (await create(node, "/orders")).info;
  await settled(Promise.all(ABANDONED.map((group) => consume(node, group, streamId))));
  expect(await sampledGroups(nodes, node)).toHaveLength(ABANDONED.length);
});
