/** Groups with members of both of Kafka's protocols, on the manual clock. */
import { expect, test } from "bun:test";
import { encodeConsumerMessage } from "../../../src/api/kafka/wire/consumer-protocol.ts";
import { versionOf } from "../../../src/metadata/commands/features.ts";
import type { NodeCore } from "../../../src/node/core/node-core.ts";
import { NO_PARTITIONS } from "../../../src/services/groups/classic/protocol.ts";
import type { GroupService, KafkaProtocol } from "../../../src/services/groups/group-service.ts";
import { settled } from "../../support/manual-clock.ts";
import { create, entryOf, NodeGroup } from "../ownership/node-group.ts";
import { joinRequest } from "./classic/requests.ts";

const NEVER = new AbortController().signal;
const SESSION_MS = 60_000;
const ASSIGNMENT = "AQ==";

interface Member {
  readonly claim: { readonly memberId: string; readonly instanceId: null; readonly generation: number };
  /** Joins or sends a heartbeat, and returns whether it holds the stream. Rejects if the group has forgotten the member. */
  poll(groups: GroupService): Promise<boolean>;
}

class ClassicMember implements Member {
  claim = { memberId: "", instanceId: null, generation: 0 };
  #holds = false;

  constructor(private readonly name: string) {}

  async poll({ classic }: GroupService): Promise<boolean> {
    if (this.claim.memberId !== "") {
      const error = await settled(classic.heartbeat("g", this.claim)).catch((error: unknown) => error);
      if (error === undefined) return this.#holds;
      expect(error).toMatchObject({ code: "rebalance_in_progress" });
    }
    const request = joinRequest(this.claim.memberId || null, { sessionTimeoutMs: SESSION_MS, subscription: [this.name] });
    const joined = await settled(classic.join("g", request, NEVER));
    if (joined.kind !== "joined") throw new Error("the member got only an id");
    this.claim = { memberId: joined.memberId, instanceId: null, generation: joined.generation };
    const shares = new Map([[joined.memberId, { assignment: ASSIGNMENT, assigned: [] }]]);
    const { assignment } = await settled(classic.sync("g", { ...this.claim, protocolType: null, protocolName: null, shares }, NEVER));
    expect([ASSIGNMENT, NO_PARTITIONS]).toContain(assignment);
    this.#holds = assignment === ASSIGNMENT;
    return this.#holds;
  }
}

class ConsumerMember implements Member {
  claim = { memberId: crypto.randomUUID(), instanceId: null, generation: 0 };

  constructor(private readonly name: string) {}

  async poll({ consumer }: GroupService): Promise<boolean> {
    const client = { clientId: "client", clientHost: "", zone: null, sessionTimeoutMs: SESSION_MS, rebalanceTimeoutMs: SESSION_MS };
    const subscription = { names: [this.name], pattern: null, assignor: null, match: async () => [] };
    const request = { ...this.claim, ...client, ...subscription, epoch: this.claim.generation, holding: null };
    const { epoch, assigned } = await settled(consumer.heartbeat("g", request, NEVER));
    this.claim = { ...this.claim, generation: epoch };
    return assigned.length > 0;
  }
}

function memberOf(protocol: KafkaProtocol, name = "/t"): Member {
  return protocol === "classic" ? new ClassicMember(name) : new ConsumerMember(name);
}

async function leave({ groups }: NodeCore, { claim }: Member): Promise<void> {
  expect(await settled(groups.classic.leave("g", [claim]))).toEqual([null]);
}

/** Returns the node that takes over. */
async function crash(nodes: NodeGroup, node: NodeCore): Promise<NodeCore> {
  const survivor = await nodes.start(nodes.nodes.length + 1);
  node.abandon();
  await nodes.until("the node has ended", () => [...survivor.metadata.view.unendedRegistrations()].length === 1);
  return survivor;
}

test("a waiting classic member's assignment is a valid one without partitions", () => {
  expect(encodeConsumerMessage("ConsumerProtocolAssignment", 0, { assignedPartitions: [] }).toBase64()).toBe(NO_PARTITIONS);
});

const CHANGES: [KafkaProtocol, KafkaProtocol][] = [
  ["classic", "consumer"],
  ["consumer", "classic"],
];

async function startChange(nodes: NodeGroup, from: KafkaProtocol, to: KafkaProtocol) {
  const node = await nodes.start(1);
  await create(node, "/t");
  const older = memberOf(from);
  const newer = memberOf(to);
  expect([await older.poll(node.groups), await newer.poll(node.groups), await older.poll(node.groups)]).toEqual([true, false, true]);
  return { node, older, newer };
}

test.each(CHANGES)("from %s to %s, a member waits across crashes, and gets the partition after the other has left", async (from, to) => {
  using nodes = new NodeGroup();
  const { node, older, newer } = await startChange(nodes, from, to);
  const second = await crash(nodes, node);
  expect([await newer.poll(second.groups), await older.poll(second.groups)]).toEqual([false, true]);
  await leave(second, older);
  const third = await crash(nodes, second);
  expect(await newer.poll(third.groups)).toBe(true);
  expect(await settled(third.groups.classic.summary("g"))).toMatchObject({ protocol: to, members: [{ memberId: newer.claim.memberId }] });
});

test.each(CHANGES)("from %s to %s, a member gets the partition only when the silent one's session has ended", async (from, to) => {
  using nodes = new NodeGroup();
  const { node, newer } = await startChange(nodes, from, to);
  await nodes.clock.advance(SESSION_MS - 1000);
  expect(await newer.poll(node.groups)).toBe(false);
  await nodes.clock.advance(1000);
  expect(await newer.poll(node.groups)).toBe(true);
});

test.each(CHANGES)("from %s to %s, a member of the earlier protocol that comes late waits in its turn", async (from, to) => {
  using nodes = new NodeGroup();
  const { node, older, newer } = await startChange(nodes, from, to);
  await leave(node, older);
  const late = memberOf(from);
  expect([await late.poll(node.groups), await newer.poll(node.groups)]).toEqual([false, true]);
  const second = await crash(nodes, node);
  expect([await late.poll(second.groups), await newer.poll(second.groups)]).toEqual([false, true]);
  await leave(second, newer);
  expect(await late.poll(second.groups)).toBe(true);
});

test.each(CHANGES)("from %s to %s, a change that is given up leaves the first member undisturbed", async (from, to) => {
  using nodes = new NodeGroup();
  const { node, older, newer } = await startChange(nodes, from, to);
  const { claim } = older;
  await leave(node, newer);
  const { groups } = await crash(nodes, node);
  expect([await older.poll(groups), older.claim]).toEqual([true, claim]);
  expect(await settled(groups.classic.summary("g"))).toMatchObject({ protocol: from, members: [{ memberId: claim.memberId }] });
});

test.each(CHANGES)("from %s to %s, a snapshot keeps both members", async (from, to) => {
  using nodes = new NodeGroup();
  const { node, older, newer } = await startChange(nodes, from, to);
  const changes = { offsets: [[entryOf(node, "/t").streamId, 1, "m".repeat(4096)] as const], deletedOffsets: [] };
  await settled(Promise.all(Array.from({ length: 70 }, () => node.groups.classic.commit("g", changes, older.claim))));
  await nodes.until("the snapshot has trimmed the stream", () => entryOf(node, "group g").startOffset > 0);
  const { groups } = await crash(nodes, node);
  expect([await newer.poll(groups), await older.poll(groups)]).toEqual([false, true]);
});

test.each(CHANGES)("from %s to %s, a token must cover the streams of the waiting member too", async (from, to) => {
  using nodes = new NodeGroup();
  const { groups } = await nodes.start(1);
  await memberOf(from, "/a").poll(groups);
  await memberOf(to, "/b").poll(groups);
  const checked: (readonly string[])[] = [];
  await settled(groups.guardedBy((streams) => checked.push(streams)).classic.summary("g"));
  expect(checked).toEqual([["/a", "/b"]]);
});

test.each(CHANGES)("from %s to %s, no member is admitted while a live node could not read the group", async (from, to) => {
  using nodes = new NodeGroup();
  const node = await nodes.start(1);
  await memberOf(from).poll(node.groups);
  await nodes.startWithVersion(7, versionOf("mixedGroups") - 1);
  await settled(node.metadata.catchUp());
  const rejection = memberOf(to)
    .poll(node.groups)
    .catch((error: unknown) => error);
  await nodes.clock.advance(1000);
  expect(await rejection).toMatchObject({ code: "unavailable", message: expect.stringContaining("all nodes are upgraded") });
});
