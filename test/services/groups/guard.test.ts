/** Which check of its guard a request must pass. */
import { expect, test } from "bun:test";
import { PicoError } from "../../../src/lib/errors.ts";
import type { GroupService, GuardedGroup, JoinRequest } from "../../../src/services/groups/core/group-service.ts";
import { settled } from "../../support/manual-clock.ts";
import { NodeGroup } from "../ownership/node-group.ts";
import { joinRequest } from "./classic/requests.ts";

const NEVER = new AbortController().signal;
const DENIED = "permission_denied";

const isShown = (name: string): boolean => name !== "/secret";

function requireAll(streams: readonly string[]): void {
  if (!streams.every(isShown)) throw new PicoError(DENIED, "not covered");
}

async function start(nodes: NodeGroup) {
  const wide: GroupService = (await nodes.start(1)).groups;
  const narrow = wide.guardedBy({
    owns: () => true,
    checkUse({ streams }) {
      if (!streams.some(isShown)) requireAll(streams);
    },
    checkMember: requireAll,
    checkDelete: requireAll,
    shows: isShown,
  });
  return { wide, narrow };
}

const outcomeOf = (request: Promise<unknown>) => request.catch((error: PicoError) => error.code);

function httpJoin(name: string, isIncremental: boolean): JoinRequest {
  const timeouts = { sessionTimeoutMs: 60_000, rebalanceTimeoutMs: 1000 };
  return { subscription: [name], memberId: null, instanceId: null, clientId: "client", isIncremental, ...timeouts };
}

test("a waiting Kafka join succeeds although a member with other streams has joined", async () => {
  using nodes = new NodeGroup();
  const { wide, narrow } = await start(nodes);
  const { memberId } = await settled(narrow.classic.join("g", joinRequest(null), NEVER));
  const waiting = outcomeOf(narrow.classic.join("g", joinRequest(null), NEVER));
  await nodes.clock.advance(10);
  const joining = wide.classic.join("g", joinRequest(null, { subscription: ["/secret"] }), NEVER);
  await nodes.clock.advance(10);
  await settled(wide.classic.leave("g", [{ memberId, instanceId: null }]));
  expect([await settled(waiting), await settled(joining)]).toMatchObject([{ generation: 2 }, { generation: 2 }]);
});

test("of two tokens with different streams that create a group together, only the first joins", async () => {
  using nodes = new NodeGroup();
  const { wide, narrow } = await start(nodes);
  const joins = [wide.join("g", httpJoin("/secret", true), NEVER), narrow.join("g", httpJoin("/t", true), NEVER)];
  expect(await settled(Promise.all(joins.map(outcomeOf)))).toMatchObject([{ generation: 1 }, DENIED]);
});

test("a waiting HTTP join succeeds although a member with other streams has joined", async () => {
  using nodes = new NodeGroup();
  const { wide, narrow } = await start(nodes);
  await settled(narrow.join("g", httpJoin("/t", false), NEVER));
  const waiting = outcomeOf(narrow.join("g", httpJoin("/t", false), NEVER));
  await nodes.clock.advance(10);
  const joining = wide.join("g", httpJoin("/secret", false), NEVER);
  await nodes.clock.advance(2000);
  expect([await settled(waiting), await settled(joining)]).toMatchObject([{ generation: 2 }, { generation: 2 }]);
});

test("a member goes on beside one with other streams, but cannot act in its name", async () => {
  using nodes = new NodeGroup();
  const { wide, narrow } = await start(nodes);
  const { memberId, revision } = await settled(narrow.join("g", httpJoin("/t", true), NEVER));
  const claim = { memberId, instanceId: null, generation: null };
  const waiting = outcomeOf(narrow.awaitAssignment("g", claim, { revision, holding: [], waitMs: 1000 }, NEVER));
  await nodes.clock.advance(10);
  const other = { ...claim, memberId: (await settled(wide.join("g", httpJoin("/secret", true), NEVER))).memberId };
  await nodes.clock.advance(1000);
  expect(await settled(waiting)).toMatchObject({ memberId });
  const asOther = [narrow.assignment("g", other), narrow.heartbeat("g", other), narrow.leave("g", other)];
  expect(await settled(Promise.all(asOther.map(outcomeOf)))).toEqual([DENIED, DENIED, DENIED]);
});

test("the guard gets a group's original streams and earlier subscriptions after a restart too", async () => {
  using nodes = new NodeGroup();
  const seen: GuardedGroup[] = [];
  const guard = {
    checkUse: (group: GuardedGroup) => seen.push(group),
    owns: () => false,
    checkMember() {},
    checkDelete() {},
    shows: isShown,
  };
  const first = await nodes.start(1);
  await settled(first.groups.join("g", httpJoin("/secret", true), NEVER));
  await settled(first.groups.guardedBy(guard).join("g", httpJoin("/t", true), NEVER));
  await settled(first.stop());
  await settled((await nodes.start(1)).groups.guardedBy(guard).offsets("g", []));
  expect(seen.at(-1)).toMatchObject({ originalStreams: ["/secret"], subscriptions: [["/secret"], ["/secret", "/t"]] });
});
