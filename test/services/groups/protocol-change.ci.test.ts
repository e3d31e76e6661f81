/** Groups with members of both of Kafka's protocols, on the manual clock. */
import { expect, test } from "bun:test";
import { encodeConsumerMessage } from "../../../src/api/kafka/wire/consumer-protocol.ts";
import type { NodeCore } from "../../../src/node/core/node-core.ts";
import { type ClassicSync, type MemberShare, NO_PARTITIONS } from "../../../src/services/groups/classic/protocol.ts";
import type { KafkaProtocol } from "../../../src/services/groups/core/group-service.ts";
import { settled } from "../../support/manual-clock.ts";
import { create, entryOf, NodeGroup } from "../ownership/node-group.ts";
import { joinRequest } from "./classic/requests.ts";
import { groupRecords } from "./group-records.ts";

const NEVER = new AbortController().signal;
const SESSION_MS = 60_000;

interface Member {
  readonly claim: { readonly memberId: string; readonly instanceId: null; readonly generation: number };
  names: readonly string[];
  /** The stream ids that it got in its last poll. */
  readonly held: readonly number[];
  /** Joins or sends a heartbeat, and returns whether it holds a stream. Rejects if the group has forgotten the member. */
  poll(node: NodeCore): Promise<boolean>;
}

/** An assignment's bytes are its stream ids. */
function shareOf(assigned: readonly number[]): MemberShare {
  return { assignment: JSON.stringify(assigned), assigned };
}

class ClassicMember implements Member {
  claim = { memberId: "", instanceId: null, generation: 0 };
  held: readonly number[] = [];
  #joinedWith: readonly string[] = [];

  constructor(public names: readonly string[]) {}

  async poll({ groups: { classic }, metadata: { view } }: NodeCore): Promise<boolean> {
    if (this.#joinedWith === this.names) {
      const error = await settled(classic.heartbeat("g", this.claim)).catch((error: unknown) => error);
      if (error === undefined) return this.held.length > 0;
      expect(error).toMatchObject({ code: "rebalance_in_progress" });
    }
    const request = joinRequest(this.claim.memberId || null, { sessionTimeoutMs: SESSION_MS, subscription: this.names });
    const protocols = [{ name: "range", metadata: this.names.join() }];
    const joined = await settled(classic.join("g", { ...request, profile: { ...request.profile, protocols } }, NEVER));
    if (joined.kind !== "joined") throw new Error("the member got only an id");
    this.claim = { memberId: joined.memberId, instanceId: null, generation: joined.generation };
    this.#joinedWith = this.names;
    const shares = new Map([[joined.memberId, shareOf(this.names.flatMap((name) => view.streamByName(name)?.streamId ?? []))]]);
    const narrow: ClassicSync["narrow"] = ({ assigned }, mayRead) =>
      shareOf(assigned.filter((id) => mayRead(view.streamById(id)?.name ?? "")));
    const { assignment } = await settled(
      classic.sync("g", { ...this.claim, protocolType: null, protocolName: null, shares, narrow }, NEVER),
    );
    this.held = JSON.parse(assignment);
    return this.held.length > 0;
  }
}

class ConsumerMember implements Member {
  claim = { memberId: crypto.randomUUID(), instanceId: null, generation: 0 };
  held: readonly number[] = [];

  constructor(public names: readonly string[]) {}

  async poll({ groups: { consumer } }: NodeCore): Promise<boolean> {
    const client = { clientId: "client", clientHost: "", zone: null, sessionTimeoutMs: SESSION_MS, rebalanceTimeoutMs: SESSION_MS };
    const subscription = { names: this.names, pattern: null, assignor: null, match: async () => [] };
    const request = { ...this.claim, ...client, ...subscription, epoch: this.claim.generation, holding: new Set(this.held) };
    const { epoch, assigned } = await settled(consumer.heartbeat("g", request));
    this.claim = { ...this.claim, generation: epoch };
    this.held = assigned;
    return assigned.length > 0;
  }
}

function memberOf(protocol: KafkaProtocol, names = ["/t"]): Member {
  return protocol === "classic" ? new ClassicMember(names) : new ConsumerMember(names);
}

/** Polls until the members have settled, and returns the names that each holds. Fails if two ever hold the same stream. */
async function holdings(node: NodeCore, ...members: Member[]): Promise<(string | undefined)[][]> {
  for (const member of [...members, ...members, ...members]) {
    await member.poll(node);
    const held = members.flatMap((each) => each.held);
    expect(held).toEqual([...new Set(held)]);
  }
  return members.map(({ held }) => held.map((streamId) => node.metadata.view.streamById(streamId)?.name));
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
  expect([await older.poll(node), await newer.poll(node), await older.poll(node)]).toEqual([true, false, true]);
  return { node, older, newer };
}

test.each(CHANGES)("from %s to %s, a member waits across crashes, and gets the partition after the other has left", async (from, to) => {
  using nodes = new NodeGroup();
  const { node, older, newer } = await startChange(nodes, from, to);
  const second = await crash(nodes, node);
  expect([await newer.poll(second), await older.poll(second)]).toEqual([false, true]);
  await leave(second, older);
  const third = await crash(nodes, second);
  expect(await newer.poll(third)).toBe(true);
  expect(await settled(third.groups.classic.summary("g"))).toMatchObject({ protocol: to, members: [{ memberId: newer.claim.memberId }] });
});

test.each(CHANGES)("from %s to %s, a member gets the partition only when the silent one's session has ended", async (from, to) => {
  using nodes = new NodeGroup();
  const { node, newer } = await startChange(nodes, from, to);
  await nodes.clock.advance(SESSION_MS - 1000);
  expect(await newer.poll(node)).toBe(false);
  await nodes.clock.advance(1000);
  expect(await newer.poll(node)).toBe(true);
});

test.each(CHANGES)("from %s to %s, a member of the earlier protocol that comes late waits in its turn", async (from, to) => {
  using nodes = new NodeGroup();
  const { node, older, newer } = await startChange(nodes, from, to);
  await leave(node, older);
  const late = memberOf(from);
  expect([await late.poll(node), await newer.poll(node)]).toEqual([false, true]);
  const second = await crash(nodes, node);
  expect([await late.poll(second), await newer.poll(second)]).toEqual([false, true]);
  await leave(second, newer);
  expect(await late.poll(second)).toBe(true);
});

test.each(CHANGES)("from %s to %s, a change that is given up leaves the first member undisturbed", async (from, to) => {
  using nodes = new NodeGroup();
  const { node, older, newer } = await startChange(nodes, from, to);
  const { claim } = older;
  await leave(node, newer);
  const second = await crash(nodes, node);
  expect([await older.poll(second), older.claim]).toEqual([true, claim]);
  expect(await settled(second.groups.classic.summary("g"))).toMatchObject({ protocol: from, members: [{ memberId: claim.memberId }] });
});

test.each(CHANGES)("from %s to %s, a snapshot keeps both members", async (from, to) => {
  using nodes = new NodeGroup();
  const { node, older, newer } = await startChange(nodes, from, to);
  const changes = { offsets: [[entryOf(node, "/t").streamId, 1, "m".repeat(4096)] as const], deletedOffsets: [] };
  await settled(Promise.all(Array.from({ length: 70 }, () => node.groups.classic.commit("g", changes, older.claim))));
  await nodes.until("the snapshot has trimmed the stream", () => entryOf(node, "group g").startOffset > 0);
  const second = await crash(nodes, node);
  expect([await newer.poll(second), await older.poll(second)]).toEqual([false, true]);
});

test.each(CHANGES)("from %s to %s, the record for a snapshot has a version that older nodes refuse", async (from, to) => {
  using nodes = new NodeGroup();
  const { node, older } = await startChange(nodes, from, to);
  const changes = { offsets: [[entryOf(node, "/t").streamId, 1, "m".repeat(4096)] as const], deletedOffsets: [] };
  await settled(Promise.all(Array.from({ length: 70 }, () => node.groups.classic.commit("g", changes, older.claim))));
  await nodes.until("the snapshot has trimmed the stream", () => entryOf(node, "group g").startOffset > 0);
  const [snapshot] = await groupRecords(node, "g");
  expect(snapshot).toMatchObject({ isMixed: true, membership: { members: [{}] }, classic: { members: [{}] } });
});

async function addTopic(nodes: NodeGroup, from: KafkaProtocol, to: KafkaProtocol) {
  const { node, older, newer } = await startChange(nodes, from, to);
  await create(node, "/u");
  newer.names = ["/t", "/u"];
  expect(await holdings(node, newer, older)).toEqual([["/u"], ["/t"]]);
  return { node, older, newer };
}

test.each(CHANGES)("from %s to %s, a newcomer reads and commits a topic that only it subscribes to", async (from, to) => {
  using nodes = new NodeGroup();
  const { node, older, newer } = await addTopic(nodes, from, to);
  const { streamId } = entryOf(node, "/u");
  await settled(node.groups.classic.commit("g", { offsets: [[streamId, 0, "mine"]], deletedOffsets: [] }, newer.claim));
  const second = await crash(nodes, node);
  expect((await settled(second.groups.classic.offsets("g", null))).get(streamId)?.metadata).toBe("mine");
  await leave(second, older);
  expect(await holdings(second, newer)).toEqual([["/t", "/u"]]);
});

test.each(CHANGES)("from %s to %s, a newcomer keeps its topic when the first side subscribes to it, across a crash", async (from, to) => {
  using nodes = new NodeGroup();
  const { node, older, newer } = await addTopic(nodes, from, to);
  older.names = ["/t", "/u"];
  expect(await holdings(node, older, newer)).toEqual([["/t"], ["/u"]]);
  const second = await crash(nodes, node);
  older.names = ["/t", "/u", "/v"];
  expect(await holdings(second, older, newer)).toEqual([["/t"], ["/u"]]);
  await leave(second, newer);
  expect(await holdings(await crash(nodes, second), older)).toEqual([["/t", "/u"]]);
});

test.each(CHANGES)("from %s to %s, a topic changes sides once its side has given it up", async (from, to) => {
  using nodes = new NodeGroup();
  const { node, older, newer } = await addTopic(nodes, from, to);
  older.names = ["/u"];
  expect(await holdings(node, older, newer)).toEqual([[], ["/t", "/u"]]);
  newer.names = ["/t"];
  expect(await holdings(node, newer, older)).toEqual([["/t"], ["/u"]]);
});

test("a classic newcomer gets no topic that a member has been told to give up, until it has", async () => {
  using nodes = new NodeGroup();
  const { node, older, newer } = await startChange(nodes, "consumer", "classic");
  older.names = [];
  expect([await older.poll(node), await newer.poll(node)]).toEqual([false, false]);
  expect([await older.poll(node), await newer.poll(node)]).toEqual([false, true]);
});

test.each(CHANGES)("from %s to %s, the guard gets the streams of the waiting member too", async (from, to) => {
  using nodes = new NodeGroup();
  const node = await nodes.start(1);
  await memberOf(from, ["/a"]).poll(node);
  await memberOf(to, ["/b"]).poll(node);
  const checked: (readonly string[])[] = [];
  const guarded = node.groups.guardedBy({
    checkUse: ({ streams }) => checked.push(streams),
    owns: () => true,
    checkMember() {},
    checkDelete() {},
    shows: () => true,
  });
  await settled(guarded.classic.summary("g"));
  expect(checked).toEqual([["/a", "/b"]]);
});
