/** What a change of an HTTP group's members costs, and what a new coordinator makes of its records. */
import { expect, spyOn, test } from "bun:test";
import type { NodeCore } from "../../../src/node/core/node-core.ts";
import type { Assignment, JoinRequest, MemberClaim } from "../../../src/services/groups/core/group-service.ts";
import { settled } from "../../support/manual-clock.ts";
import { NodeGroup } from "../ownership/node-group.ts";
import { groupRecords } from "./group-records.ts";

const NEVER = new AbortController().signal;
const REQUEST: JoinRequest = {
  subscription: ["/t"],
  memberId: null,
  instanceId: null,
  clientId: "client",
  sessionTimeoutMs: 300_000,
  rebalanceTimeoutMs: 300_000,
  isIncremental: true,
};

function claimOf({ memberId }: Assignment): MemberClaim {
  return { memberId, instanceId: null, generation: null };
}

function join({ groups }: NodeCore, name = "/t"): Promise<Assignment> {
  return settled(groups.join("g", { ...REQUEST, subscription: [name] }, NEVER));
}

/** Their stream does not exist, so they never get a unit. */
async function joinBystanders(node: NodeCore, count: number): Promise<Assignment[]> {
  const members: Assignment[] = [];
  while (members.length < count) members.push(await join(node, "/other"));
  return members;
}

test("a join and a leave store only that member", async () => {
  using nodes = new NodeGroup();
  const node = await nodes.start(1);
  await joinBystanders(node, 5);
  const countBefore = (await groupRecords(node, "g")).length;
  const claim = claimOf(await join(node));
  await settled(node.groups.leave("g", claim));
  expect((await groupRecords(node, "g")).slice(countBefore)).toMatchObject([
    { version: 8, memberChanges: { members: [{ memberId: claim.memberId }], left: [] } },
    { version: 8, memberChanges: { members: [], left: [claim.memberId] } },
  ]);
});

test("a join does not restart the waits of members that it does not affect", async () => {
  using nodes = new NodeGroup();
  const node = await nodes.start(1);
  const bystanders = await joinBystanders(node, 20);
  const stop = new AbortController();
  const waits = bystanders.map((member) =>
    node.groups.awaitAssignment("g", claimOf(member), { revision: member.revision, holding: [], waitMs: 60_000 }, stop.signal),
  );
  await nodes.clock.advance(10);
  using schedule = spyOn(nodes.clock, "schedule");
  await join(node);
  const timerCount = schedule.mock.calls.length;
  stop.abort();
  await settled(Promise.all(waits));
  expect(timerCount).toBeWithin(1, bystanders.length);
});

test("after a crash, a revoked partition stays with its holder until that gives it up", async () => {
  using nodes = new NodeGroup();
  const node = await nodes.start(1);
  await settled(node.topics.create({ name: "/t", contentType: "text/plain", shape: { partitions: 2 } }));
  await joinBystanders(node, 4);
  const holder = claimOf(await join(node));
  const newcomer = claimOf(await join(node));
  expect((await groupRecords(node, "g")).at(-1)?.version).toBe(8);

  const { groups, metadata } = await nodes.start(2);
  node.abandon();
  await nodes.until("node 1 has ended", () => [...metadata.view.unendedRegistrations()].length === 1);
  expect((await settled(groups.assignment("g", newcomer))).units).toEqual([]);

  const { revision, units } = await settled(groups.assignment("g", holder));
  expect(units).toMatchObject([{ unit: "/t?partition=0" }]);
  await settled(groups.awaitAssignment("g", holder, { revision, holding: units.map(({ streamId }) => streamId), waitMs: 0 }, NEVER));
  expect((await settled(groups.assignment("g", newcomer))).units).toMatchObject([{ unit: "/t?partition=1" }]);
});
