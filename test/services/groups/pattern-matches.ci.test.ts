/** Patterns that reach a group's limits, on the manual clock. A name counts as one partition even if it does not exist. */
import { expect, setDefaultTimeout, spyOn, test } from "bun:test";
import { GROUP_SUBSCRIPTION_BYTES_MAX, GROUP_UNITS_MAX } from "../../../src/domain/limits.ts";
import type { NodeCore } from "../../../src/node/core/node-core.ts";
import type { ConsumerHeartbeat } from "../../../src/services/groups/core/group-service.ts";
import * as sharedMatches from "../../../src/services/groups/membership/shared-matches.ts";
import { settled } from "../../support/manual-clock.ts";
import { create, entryOf, NodeGroup } from "../ownership/node-group.ts";
import { groupRecords } from "./group-records.ts";

setDefaultTimeout(120_000);

const CLIENT = { instanceId: null, clientId: "client", clientHost: "", zone: null, sessionTimeoutMs: 300_000, rebalanceTimeoutMs: 300_000 };

const chats = (count: number, prefix = "/chat/") => Array.from({ length: count }, (_, at) => prefix + `${at}`.padStart(5, "0"));
const FULL = chats(GROUP_UNITS_MAX);

class PatternMember {
  readonly memberId = crypto.randomUUID();
  leftOut = 0;
  #epoch = 0;

  constructor(private readonly fields: Partial<ConsumerHeartbeat> = {}) {}

  async beat({ groups }: NodeCore, matches: readonly string[], epoch = this.#epoch): Promise<void> {
    const request: ConsumerHeartbeat = {
      ...{ ...CLIENT, memberId: this.memberId, epoch, names: [], pattern: ".*", assignor: null, holding: null },
      match: async () => matches,
      onMatchesLeftOut: (count) => {
        this.leftOut = count;
      },
      ...this.fields,
    };
    this.#epoch = (await settled(groups.consumer.heartbeat("g", request))).epoch;
  }

  async subscription({ groups }: NodeCore): Promise<readonly string[]> {
    const { members } = await settled(groups.consumer.describe("g"));
    return members.find(({ memberId }) => memberId === this.memberId)?.subscription ?? [];
  }
}

async function createTopic({ topics }: NodeCore, name: string, count: number): Promise<void> {
  await settled(topics.create({ name, contentType: "text/plain", retention: undefined, shape: { partitions: count } }));
}

async function crash(nodes: NodeGroup, node: NodeCore): Promise<NodeCore> {
  const survivor = await nodes.start(2);
  node.abandon();
  await nodes.until("the node has ended", () => [...survivor.metadata.view.unendedRegistrations()].length === 1);
  return survivor;
}

test.each([".*", ""])("a full group's matches give way to a topic that a newcomer with the pattern %p names", async (pattern) => {
  using nodes = new NodeGroup();
  const node = await nodes.start(1);
  const first = new PatternMember();
  const second = new PatternMember({ names: ["/refunds"], pattern });
  await first.beat(node, FULL);
  await second.beat(node, FULL);
  await first.beat(node, FULL);
  await second.beat(node, FULL);
  const names = new Set([...(await first.subscription(node)), ...(await second.subscription(node))]);
  expect([names.size, names.has("/refunds"), first.leftOut + second.leftOut > 0]).toEqual([GROUP_UNITS_MAX, true, true]);
});

test("a topic that grows in a full group ends no member, and keeps none out", async () => {
  using nodes = new NodeGroup();
  const node = await nodes.start(1);
  const matches = ["/orders", ...FULL];
  const first = new PatternMember();
  await first.beat(node, matches);
  await createTopic(node, "/orders", 4);
  const second = new PatternMember();
  await second.beat(node, matches);
  const afterDeletion = matches.toSpliced(1, 1);
  for (const member of [first, second, first]) await member.beat(node, afterDeletion);
  expect(await first.subscription(node)).toEqual([...FULL.slice(1, GROUP_UNITS_MAX - 3), "/orders"]);
});

test("named topics that have outgrown the group keep out only a member that adds a name", async () => {
  using nodes = new NodeGroup();
  const node = await nodes.start(1);
  const fields = { names: [...FULL.slice(1), "/orders"], pattern: "" };
  const first = new PatternMember(fields);
  await first.beat(node, []);
  await createTopic(node, "/orders", 4);
  await first.beat(node, [], -1);
  await new PatternMember(fields).beat(node, []);
  await new PatternMember(fields).beat(node, []);
  const rejection = await new PatternMember({ names: ["/more"] }).beat(node, []).catch((error: unknown) => error);
  expect(rejection).toMatchObject({ code: "capacity_exceeded" });
});

test("a full group keeps its topics when more needed ones appear, also after its only member has been replaced", async () => {
  using nodes = new NodeGroup();
  const node = await nodes.start(1);
  const more = ["/a", "/b", ...FULL];
  const first = new PatternMember();
  await first.beat(node, FULL);
  await first.beat(node, more);
  expect([await first.subscription(node), first.leftOut]).toEqual([FULL, 2]);
  await first.beat(node, more, -1);
  const survivor = await crash(nodes, node);
  const second = new PatternMember();
  await second.beat(survivor, more);
  expect(await second.subscription(survivor)).toEqual(FULL);
});

test("a topic in which the group has an offset comes before new ones", async () => {
  using nodes = new NodeGroup();
  const node = await nodes.start(1);
  await create(node, "/old");
  const changes = { offsets: [[entryOf(node, "/old").streamId, 0, null] as const], deletedOffsets: [] };
  await settled(node.groups.classic.commit("g", changes, { memberId: "", instanceId: null, generation: -1 }));
  const member = new PatternMember();
  await member.beat(node, [...FULL, "/old"]);
  expect(await member.subscription(node)).toEqual([...FULL.slice(0, -1), "/old"]);
});

/** Nine copies of them fit a group. */
const LONG_NAMES = chats(Math.floor(GROUP_SUBSCRIPTION_BYTES_MAX / 9.5 / 500), "/".padEnd(495, "c"));

test("a hundred members with one pattern share its matches, which are stored once for each change", async () => {
  using nodes = new NodeGroup();
  const node = await nodes.start(1);
  const first = new PatternMember();
  const last = new PatternMember({ names: ["/refunds"] });
  const members = [first, ...Array.from({ length: 98 }, () => new PatternMember()), last];
  for (const member of [...members, ...members]) await member.beat(node, LONG_NAMES);
  const more = [...LONG_NAMES, "/new"];
  for (const member of members) await member.beat(node, more);
  expect(JSON.stringify(await groupRecords(node, "g")).split('"/new"').length - 1).toBeWithin(1, 3);
  const survivor = await crash(nodes, node);
  expect([await first.subscription(survivor), await last.subscription(survivor)]).toEqual([more, [...more, "/refunds"]]);
  expect(members.filter(({ leftOut }) => leftOut > 0)).toEqual([]);
});

test("members whose tokens differ do not share matches", async () => {
  using nodes = new NodeGroup();
  const node = await nodes.start(1);
  const narrow = new PatternMember({ scope: "narrow" });
  await narrow.beat(node, ["/a"]);
  await new PatternMember({ scope: "wide" }).beat(node, ["/a", "/b"]);
  expect(await narrow.subscription(node)).toEqual(["/a"]);
});

test("members that an earlier release has stored with their own matches keep them, and one that finds no room is still admitted", async () => {
  using nodes = new NodeGroup();
  const node = await nodes.start(1);
  const members = Array.from({ length: 10 }, () => new PatternMember());
  {
    // Without a key, the members are stored as 0.4.0 stored them.
    using _key = spyOn(sharedMatches, "matchesKeyOf").mockReturnValue(undefined);
    for (const member of members) await member.beat(node, LONG_NAMES);
  }
  const stored = JSON.stringify(await groupRecords(node, "g"));
  expect([stored.includes(LONG_NAMES[0]), stored.includes("matchesKey")]).toEqual([true, false]);
  node.abandon();
  const upgraded = await nodes.start(1);
  expect(await members[0].subscription(upgraded)).toEqual(LONG_NAMES);
  const last = new PatternMember({ names: [`/${"r".repeat(499)}`] });
  await last.beat(upgraded, LONG_NAMES);
  expect(last.leftOut).toBe(LONG_NAMES.length);
});
