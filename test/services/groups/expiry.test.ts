import { expect, test } from "bun:test";
import type { NodeCore } from "../../../src/node/core/node-core.ts";
import { GroupExpiry } from "../../../src/services/groups/expiry.ts";
import type { Groups } from "../../../src/services/groups/groups.ts";
import { settled } from "../../support/manual-clock.ts";
import { silentLog } from "../../support/silent-log.ts";
import { create, NodeGroup } from "../ownership/node-group.ts";
import { joinRequest } from "./classic/requests.ts";

const NEVER = new AbortController().signal;
const HOUR_MS = 3_600_000;

const listed = async (node: NodeCore) => (await settled(node.groups.list({ prefix: "", accepts: null }, null, 10))).groups;

/** Creates groups of each kind. Only `active` has a member. */
async function createGroups(node: NodeCore): Promise<void> {
  const { classic } = node.groups;
  const [kept, deleted] = [await create(node, "/kept"), await create(node, "/deleted")];
  const topics = { active: null, "no offsets": null, offsets: kept, "offsets of a deleted topic": deleted };
  for (const [group, topic] of Object.entries(topics)) {
    const { memberId } = await settled(classic.join(group, joinRequest(null, { sessionTimeoutMs: 600_000 }), NEVER));
    const claim = { memberId, instanceId: null, generation: 1 };
    const shares = new Map([[memberId, { assignment: "", assigned: [] }]]);
    await settled(classic.sync(group, { ...claim, protocolType: null, protocolName: null, shares }, NEVER));
    if (topic !== null) await settled(classic.commit(group, { offsets: [[topic.info.streamId, 0, null]], deletedOffsets: [] }, claim));
    if (group !== "active") await settled(classic.leave(group, [claim]));
  }
  await settled(node.groups.commit("http", [{ unit: "/deleted", streamId: null, position: 0, metadata: null }], null));
  await settled(node.streams.delete("/deleted"));
}

/** Runs one round as if `afterMs` had passed, which is much quicker than running a node for that long. */
async function groupsLeft(nodes: NodeGroup, node: NodeCore, afterMs: number, offsetsRetentionMs: number | null) {
  const { view } = node.metadata;
  const databaseNowMs = () => node.metadata.databaseNowMs() + afterMs;
  const { loop } = new GroupExpiry({
    clock: nodes.clock,
    log: silentLog,
    metadata: { view, databaseNowMs, isLeaseHeld: true, isDatabaseClockSteady: true },
    streams: node.streams,
    groups: node.groups as Groups,
    offsetsRetentionMs,
    isOwn: () => true,
    isAllowed: () => true,
    onFatal: () => {},
  });
  loop.start();
  await nodes.until("a round has ended", () => loop.loopStats.lastSuccessMs !== null);
  await loop.stop();
  return listed(node);
}

test("an empty Kafka group expires after a day without offsets, and with offsets only after their retention", async () => {
  using nodes = new NodeGroup();
  const node = await nodes.start(1);
  await createGroups(node);
  expect(await groupsLeft(nodes, node, 23 * HOUR_MS, null)).toHaveLength(5);
  expect(await groupsLeft(nodes, node, 25 * HOUR_MS, 48 * HOUR_MS)).toEqual(["active", "http", "offsets"]);
  expect(await groupsLeft(nodes, node, 10_000 * HOUR_MS, null)).toEqual(["active", "http", "offsets"]);
  expect(await groupsLeft(nodes, node, 49 * HOUR_MS, 48 * HOUR_MS)).toEqual(["active", "http"]);
});

test.each([
  [false, 2],
  [true, 5],
])("a node that takes over groups applies its retention of offsets (paused: %p)", async (isRetentionPaused, count) => {
  using nodes = new NodeGroup();
  const first = await nodes.start(1);
  await createGroups(first);
  first.abandon();
  const node = await nodes.start(1, { kafkaOffsetsRetentionMs: 60_000, isRetentionPaused });
  await nodes.clock.advance(125_000);
  expect(await listed(node)).toHaveLength(count);
});
