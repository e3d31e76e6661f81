/** A member with other streams joins while a guarded request waits. */
import { expect, test } from "bun:test";
import { PicoError } from "../../../src/lib/errors.ts";
import type { GroupService, JoinRequest } from "../../../src/services/groups/core/group-service.ts";
import { settled } from "../../support/manual-clock.ts";
import { NodeGroup } from "../ownership/node-group.ts";
import { joinRequest } from "./classic/requests.ts";

const NEVER = new AbortController().signal;
const DENIED = "permission_denied";

async function start(nodes: NodeGroup) {
  const wide: GroupService = (await nodes.start(1)).groups;
  const narrow = wide.guardedBy((streams) => {
    if (streams.includes("/secret")) throw new PicoError(DENIED, "not covered");
  });
  return { wide, narrow };
}

const outcomeOf = (request: Promise<unknown>) => request.catch((error: PicoError) => error.code);

function httpJoin(name: string, isIncremental: boolean): JoinRequest {
  const timeouts = { sessionTimeoutMs: 60_000, rebalanceTimeoutMs: 1000 };
  return { subscription: [name], memberId: null, instanceId: null, clientId: "client", isIncremental, ...timeouts };
}

test("a waiting Kafka join does not get the metadata of a member that its guard rejects", async () => {
  using nodes = new NodeGroup();
  const { wide, narrow } = await start(nodes);
  const { memberId } = await settled(narrow.classic.join("g", joinRequest(null), NEVER));
  const waiting = outcomeOf(narrow.classic.join("g", joinRequest(null), NEVER));
  await nodes.clock.advance(10);
  const joining = wide.classic.join("g", joinRequest(null, { subscription: ["/secret"] }), NEVER);
  await nodes.clock.advance(10);
  await settled(wide.classic.leave("g", [{ memberId, instanceId: null }]));
  expect([await settled(waiting), await settled(joining)]).toMatchObject([DENIED, { generation: 2 }]);
});

test("a waiting Kafka sync must pass its guard again", async () => {
  using nodes = new NodeGroup();
  const wide = (await nodes.start(1)).groups;
  let isCovered = true;
  const narrow = wide.guardedBy(() => {
    if (!isCovered) throw new PicoError(DENIED, "not covered");
  });
  const leader = await settled(wide.classic.join("g", joinRequest(null), NEVER));
  const joining = narrow.classic.join("g", joinRequest(null), NEVER);
  await nodes.clock.advance(10);
  await settled(wide.classic.join("g", joinRequest(leader.memberId), NEVER));
  const sync = { instanceId: null, generation: 2, protocolType: null, protocolName: null, shares: new Map() };
  const waiting = outcomeOf(narrow.classic.sync("g", { ...sync, memberId: (await settled(joining)).memberId }, NEVER));
  await nodes.clock.advance(10);
  isCovered = false;
  await settled(wide.classic.sync("g", { ...sync, memberId: leader.memberId }, NEVER));
  expect(await settled(waiting)).toBe(DENIED);
});

test("a waiting HTTP join is rejected", async () => {
  using nodes = new NodeGroup();
  const { wide, narrow } = await start(nodes);
  await settled(narrow.join("g", httpJoin("/t", false), NEVER));
  const waiting = outcomeOf(narrow.join("g", httpJoin("/t", false), NEVER));
  await nodes.clock.advance(10);
  const joining = wide.join("g", httpJoin("/secret", false), NEVER);
  await nodes.clock.advance(2000);
  expect([await settled(waiting), await settled(joining)]).toMatchObject([DENIED, { generation: 2 }]);
});

test("a waiting HTTP heartbeat is rejected", async () => {
  using nodes = new NodeGroup();
  const { wide, narrow } = await start(nodes);
  const { memberId, revision } = await settled(narrow.join("g", httpJoin("/t", true), NEVER));
  const claim = { memberId, instanceId: null, generation: null };
  const waiting = outcomeOf(narrow.awaitAssignment("g", claim, { revision, holding: [], waitMs: 1000 }, NEVER));
  await nodes.clock.advance(10);
  await settled(wide.join("g", httpJoin("/secret", true), NEVER));
  await nodes.clock.advance(1000);
  expect(await settled(waiting)).toBe(DENIED);
});
