/** What a group coordinator answers. The cases run against PicoMQ, and against a real broker in `real-broker.long.test.ts`. */
import { expect, test } from "bun:test";
import type { RawKafkaClient } from "../support/raw-client.ts";
import { errorName, GroupClient, subscriptionTo } from "./group-client.ts";

/** Must exist, with two partitions. */
export const TOPIC = "shop.orders";

export function defineGroupCases(connect: () => Promise<RawKafkaClient>): void {
  let groupCount = 0;
  const clients = async () => {
    const groupId = `group-${groupCount++}`;
    const client = async () => new GroupClient(await connect(), groupId, TOPIC);
    return Promise.all([client(), client(), client()]);
  };
  const offer = (...names: string[]) => ({ protocols: names.map((name) => ({ name, metadata: subscriptionTo(TOPIC) })) });
  /** `leader` is the only member before, and has partition 0 afterwards. */
  const addMember = async (leader: GroupClient, member: GroupClient) => {
    const joining = member.join();
    await leader.awaitHeartbeat("REBALANCE_IN_PROGRESS");
    await Promise.all([leader.join(), joining]);
    await Promise.all([
      member.sync(),
      leader.sync([
        [leader, [0]],
        [member, [1]],
      ]),
    ]);
  };

  test("the first member gets its id, and then leads generation 1", async () => {
    const [a] = await clients();
    expect(await a.joinOnce()).toMatchObject({
      error: "MEMBER_ID_REQUIRED",
      generationId: -1,
      memberId: expect.stringMatching(/^raw-client-/),
    });
    const { memberId } = a;
    const members = [{ memberId, groupInstanceId: null, metadata: subscriptionTo(TOPIC) }];
    expect(await a.joinOnce()).toMatchObject({ error: "NONE", generationId: 1, leader: memberId, protocolName: "range", members });
    expect(await a.heartbeat()).toBe("NONE");
    expect(await a.describe()).toMatchObject({
      groupState: "CompletingRebalance",
      protocolData: "",
      members: [{ memberMetadata: new Uint8Array() }],
    });
    expect((await a.sync([], { protocolType: "consumer", protocolName: "other" }, 5)).error).toBe("INCONSISTENT_GROUP_PROTOCOL");
    const assignment = a.assignmentOf([0, 1]);
    expect(await a.sync([[a, [0, 1]]], { protocolType: "consumer", protocolName: "range" }, 5)).toMatchObject({
      protocolName: "range",
      assignment,
    });
    expect(await a.sync([[a, [0]]])).toMatchObject({ error: "NONE", assignment });
    const described = {
      memberId,
      clientId: "raw-client",
      clientHost: "/127.0.0.1",
      memberMetadata: subscriptionTo(TOPIC),
      memberAssignment: assignment,
    };
    expect(await a.describe()).toMatchObject({
      groupState: "Stable",
      protocolType: "consumer",
      protocolData: "range",
      members: [described],
    });
  });

  test("version 0 joins in one request", async () => {
    const [a] = await clients();
    expect(await a.joinOnce({}, 0)).toMatchObject({ error: "NONE", generationId: 1 });
  });

  test("a second member causes a rebalance, and the first can commit until it joins", async () => {
    const [a, b] = await clients();
    await a.start();
    const joining = b.join();
    await a.awaitHeartbeat("REBALANCE_IN_PROGRESS");
    expect([await a.commit({ 1: 4 }), (await a.sync()).error]).toEqual(["NONE", "REBALANCE_IN_PROGRESS"]);
    expect((await a.join()).members).toHaveLength(2);
    expect(await joining).toMatchObject({ generationId: 2, leader: a.memberId, members: [] });
    expect([await a.commit({ 1: 5 }), await a.heartbeat({ generationId: 1 })]).toEqual(["REBALANCE_IN_PROGRESS", "ILLEGAL_GENERATION"]);
    const [share] = await Promise.all([b.sync(), a.sync([[b, [1]]])]);
    expect([share.assignment, (await a.sync()).assignment]).toEqual([b.assignmentOf([1]), new Uint8Array()]);
    expect(await b.offsets()).toBe(`${TOPIC}/1=4:`);
    expect(await b.join()).toMatchObject({ generationId: 2 });
    expect([await a.heartbeat(), await b.leave(), await a.heartbeat()]).toEqual(["NONE", "NONE", "REBALANCE_IN_PROGRESS"]);
    expect([await b.heartbeat(), await b.leave(), (await b.join()).error, await b.commit({ 1: 9 })]).toEqual(
      Array(4).fill("UNKNOWN_MEMBER_ID"),
    );
  });

  test("a join that does not suit the group is rejected", async () => {
    const [a, b] = await clients();
    expect((await b.join({ protocols: [] })).error).toBe("INCONSISTENT_GROUP_PROTOCOL");
    await a.start();
    const invalid = [
      offer("sticky"),
      { protocolType: "connect" },
      { sessionTimeoutMs: 10 },
      { sessionTimeoutMs: 1_800_001 },
      { groupId: "" },
    ];
    const errors: string[] = [];
    for (const fields of invalid) errors.push((await b.join(fields)).error);
    expect(errors).toEqual([
      ...Array(2).fill("INCONSISTENT_GROUP_PROTOCOL"),
      ...Array(2).fill("INVALID_SESSION_TIMEOUT"),
      "INVALID_GROUP_ID",
    ]);
    expect(await a.heartbeat()).toBe("NONE");
  });

  test("a restarted static member keeps its assignment and fences its predecessor", async () => {
    const [a, b, again] = await clients();
    a.groupInstanceId = again.groupInstanceId = "pod-0";
    await addMember(await a.start(), b);
    const joined = await again.joinOnce();
    expect(joined).toMatchObject({ error: "NONE", generationId: 2, leader: again.memberId, skipAssignment: true });
    expect((await again.sync()).assignment).toEqual(a.assignmentOf([0]));
    expect([await a.heartbeat(), await a.commit({ 0: 1 }), (await a.join()).error, (await a.sync()).error]).toEqual(
      Array(4).fill("FENCED_INSTANCE_ID"),
    );
    const previousId = again.memberId;
    expect(await again.joinOnce({ memberId: "" }, 5)).toMatchObject({ error: "NONE", generationId: 2, leader: previousId, members: [] });
    expect([await b.heartbeat(), await b.heartbeat({ groupInstanceId: "pod-9" })]).toEqual(["NONE", "UNKNOWN_MEMBER_ID"]);
    const members = [{ memberId: a.memberId, groupInstanceId: "pod-0" }, { groupInstanceId: "pod-0" }, { groupInstanceId: "pod-9" }];
    const left = await b.connection.request("LeaveGroup", 5, { groupId: b.groupId, members });
    expect(left.members.map(({ errorCode }) => errorName(errorCode))).toEqual(["FENCED_INSTANCE_ID", "NONE", "UNKNOWN_MEMBER_ID"]);
    expect(await b.heartbeat()).toBe("REBALANCE_IN_PROGRESS");
  });

  test("another protocol type passes through", async () => {
    const [a] = await clients();
    const [metadata, assignment] = [Uint8Array.of(255, 0, 1), Uint8Array.of(9, 8)];
    expect(await a.join({ protocolType: "connect", protocols: [{ name: "sessioned", metadata }] })).toMatchObject({
      members: [{ metadata }],
    });
    expect(await a.sync([], { assignments: [{ memberId: a.memberId, assignment }] })).toMatchObject({ assignment });
    expect(await a.listed()).toMatchObject({ protocolType: "connect" });
    expect(await a.deleteOffset(0)).toBe("NON_EMPTY_GROUP");
  });

  test("a client that is no member commits only to an empty group", async () => {
    const [a, tool] = await clients();
    expect(await tool.commit({ 0: 7, 2: 1 }, "note")).toBe("NONE,UNKNOWN_TOPIC_OR_PARTITION");
    expect(await tool.listed()).toMatchObject({ protocolType: "", groupState: "Empty", groupType: "classic" });
    expect(await tool.commit({ 1: 1 }, "x".repeat(4097))).toBe("OFFSET_METADATA_TOO_LARGE");
    expect(await tool.offsets([0, 1, 2])).toBe(`${TOPIC}/0=7:note,${TOPIC}/1=-1:,${TOPIC}/2=-1:`);
    await a.start();
    expect([await tool.commit({ 0: 8 }), await a.leave(), await tool.commit({ 0: -1 })]).toEqual(["UNKNOWN_MEMBER_ID", "NONE", "NONE"]);
    const old = await tool.connection.request("OffsetFetch", 1, {
      groupId: tool.groupId,
      topics: [{ name: TOPIC, partitionIndexes: [0] }],
    });
    expect(old.topics).toMatchObject([{ partitions: [{ committedOffset: -1, errorCode: 0 }] }]);
  });

  test("offsets and groups are deleted only without members", async () => {
    const [a, tool] = await clients();
    await (await a.start()).commit({ 0: 1, 1: 2 });
    expect([await tool.deleteOffset(0), await tool.delete()]).toEqual(["GROUP_SUBSCRIBED_TO_TOPIC", "NON_EMPTY_GROUP"]);
    expect(await tool.listed({ statesFilter: ["stable"], typesFilter: ["Classic"] })).toMatchObject({ groupState: "Stable" });
    expect([await tool.listed({ statesFilter: ["Empty"] }), await tool.listed({ typesFilter: ["consumer"] })]).toEqual([
      undefined,
      undefined,
    ]);
    await a.leave();
    expect(await tool.describe()).toMatchObject({ groupState: "Empty", protocolType: "consumer", members: [] });
    expect([await tool.deleteOffset(0), await tool.deleteOffset(2)]).toEqual(["NONE", "UNKNOWN_TOPIC_OR_PARTITION"]);
    expect([await tool.offsets(), await tool.delete(), await tool.offsets(), await tool.listed()]).toEqual([
      `${TOPIC}/1=2:`,
      "NONE",
      "",
      undefined,
    ]);
  });

  test("a group that does not exist", async () => {
    const [a] = await clients();
    expect(await a.describe()).toMatchObject({ error: "NONE", groupState: "Dead", members: [] });
    expect([await a.delete(), await a.deleteOffset(0), await a.offsets([0])]).toEqual([
      "GROUP_ID_NOT_FOUND",
      "GROUP_ID_NOT_FOUND",
      `${TOPIC}/0=-1:`,
    ]);
    Object.assign(a, { memberId: "gone", generationId: 3 });
    expect([await a.heartbeat(), (await a.sync()).error, (await a.join()).error, await a.leave()]).toEqual(
      Array(4).fill("UNKNOWN_MEMBER_ID"),
    );
    expect(await a.commit({ 0: 1 })).toBe("ILLEGAL_GENERATION");
    const left = await a.connection.request("LeaveGroup", 5, { groupId: a.groupId, members: [{ memberId: "gone" }] });
    expect([left, ...left.members].map(({ errorCode }) => errorName(errorCode))).toEqual(["NONE", "UNKNOWN_MEMBER_ID"]);
  });
}
