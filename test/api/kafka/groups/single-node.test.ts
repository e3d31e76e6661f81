/** Kafka groups on one node, and what they share with HTTP groups. */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { decodeConsumerMessage } from "../../../../src/api/kafka/wire/consumer-protocol.ts";
import { runProgram } from "../../../../src/cli/program.ts";
import { PicoClient } from "../../../../src/client/index.ts";
import { GROUP_UNITS_MAX, KAFKA_GROUP_BYTES_MAX } from "../../../../src/domain/limits.ts";
import { FakeProcess } from "../../../cli/fake-process.ts";
import { ok, send } from "../../../services/auth/secure-cluster.ts";
import { eventually } from "../../../support/eventually.ts";
import { type KafkaNode, startKafkaNode } from "../support/nodes.ts";
import { defineGroupCases, TOPIC } from "./cases.ts";
import { errorName, GroupClient, subscriptionTo } from "./group-client.ts";

setDefaultTimeout(120_000);

const NAME = "/shop/orders";
const UNITS = [`${NAME}?partition=0`, `${NAME}?partition=1`] as const;

let node: KafkaNode;

beforeAll(async () => {
  node = await startKafkaNode();
  await ok(null, node.http.pico + NAME, { method: "PUT", headers: { "content-type": "text/plain", "pico-partitions": "2" } });
  for (const body of ["a", "b", "c"]) await ok(null, node.http.pico + UNITS[0], { method: "POST", body });
});
afterAll(() => node[Symbol.asyncDispose]());

const clientOf = async (group: string) => new GroupClient(await node.connect(), group, TOPIC);
const urlOf = (path: string) => `${node.http.pico}/_groups/${path}`;

describe("as Kafka", () => defineGroupCases(() => node.connect()));

test("HTTP describes a Kafka group with its assignment and lag", async () => {
  const member = await (await clientOf("shown")).start();
  await member.commit({ 0: 1 });
  const { memberId } = member;
  expect(await ok(null, urlOf("shown"))).toEqual({
    ...{ group: "shown", kind: "kafka", protocolType: "consumer", state: "Stable", generation: 1 },
    members: [{ memberId, instanceId: null, clientId: "raw-client", subscription: [NAME], assignment: UNITS }],
    units: [
      { unit: UNITS[0], memberId, position: 1, nextSeq: 3, lag: 2, blockedBy: [] },
      { unit: UNITS[1], memberId, position: null, nextSeq: 0, lag: 0, recordsWithoutCommit: 0, blockedBy: [] },
    ],
  });
  expect((await send(null, urlOf("shown"), { method: "DELETE" })).status).toBe(409);
});

test("a Kafka group has no lag in a partition without a commit, and the partition's records are shown apart", async () => {
  const member = await (await clientOf("latest")).start();
  const before = new FakeProcess({ environment: { PICO_ENDPOINT: node.http.pico } });
  expect(await runProgram(["group", "describe", "latest"], before)).toBe(0);
  // Whatever a consumer does, an empty partition has a lag of 0.
  expect(before.outputText).toMatch(/partition=1 +- +0 +0 /);
  expect(before.errorText).toContain("no commit in 1 partition,");

  await member.commit({ 1: 0 });
  const withoutCommit = { unit: UNITS[0], position: null, lag: 0, recordsWithoutCommit: 3 };
  const timed = await ok(null, urlOf("latest?times=true"));
  expect(timed).toMatchObject({ units: [withoutCommit, { position: 0, lag: 0, lagMs: 0 }] });
  expect(timed.units[0].lagMs).toBeGreaterThan(0);
  const group = new PicoClient({ url: node.http.pico }).group("latest");
  expect((await group.describe()).units[0]).toMatchObject(withoutCommit);
  const self = new FakeProcess({ environment: { PICO_ENDPOINT: node.http.pico } });
  expect(await runProgram(["group", "describe", "latest"], self)).toBe(0);
  expect(self.outputText).toMatch(/ lag=0\n.*partition=0 +- +3 +- /s);
  expect(self.errorText).toContain("the group has no commit in 1 partition, so its lag leaves out 3 records");

  await member.commit({ 0: 0 });
  expect((await group.describe()).units[0]).toEqual({
    unit: UNITS[0],
    memberId: member.memberId,
    position: 0,
    tail: 3,
    lag: 3,
    blockedBy: [],
  });
});

describe("the lag in a partition without a commit, in a group without members", () => {
  const commitOverKafka = async (group: string) => (await clientOf(group)).commit({ 1: 0 });
  const commitOverHttp = (group: string) =>
    ok(null, urlOf(`${group}/offsets`), { method: "PUT", body: JSON.stringify({ offsets: { [UNITS[1]]: { position: 0 } } }) });
  const firstUnitOf = async (group: string) => (await new PicoClient({ url: node.http.pico }).group(group).describe()).units[0];

  test("is 0 once a Kafka consumer that chooses its own partitions has committed, even after a reset", async () => {
    await commitOverHttp("assigned");
    expect(await firstUnitOf("assigned")).toMatchObject({ position: null, lag: 3 });
    await commitOverKafka("assigned");
    expect(await firstUnitOf("assigned")).toMatchObject({ position: null, lag: 0, recordsWithoutCommit: 3 });
    await commitOverHttp("assigned");
    expect(await firstUnitOf("assigned")).toMatchObject({ position: null, lag: 0, recordsWithoutCommit: 3 });
  });

  test("counts if the last member used HTTP, whatever Kafka's tools have committed before or since", async () => {
    await commitOverKafka("moved");
    const joined = await fetch(urlOf("moved/members"), { method: "POST", body: JSON.stringify({ subscription: [NAME] }) });
    await ok(null, urlOf(`moved/members/${(await joined.json()).memberId}`), { method: "DELETE" });
    await commitOverKafka("moved");
    expect(await firstUnitOf("moved")).toMatchObject({ position: null, lag: 3 });
  });
});

test("a commit of -2, with which kafkajs resets a group, stands for the partition's first offset, even after a trim", async () => {
  await ok(null, `${node.http.pico}/rewound`, { method: "PUT", headers: { "content-type": "text/plain" } });
  for (const body of ["a", "b", "c"]) await ok(null, `${node.http.pico}/rewound`, { method: "POST", body });
  const connection = await node.connect();
  await connection.request("DeleteRecords", 2, { topics: [{ name: "rewound", partitions: [{ partitionIndex: 0, offset: 1 }] }] });
  const tool = new GroupClient(connection, "rewinding", "rewound");
  expect([await tool.commit({ 0: 3 }), await tool.commit({ 0: -2 }), await tool.offsets()]).toEqual(["NONE", "NONE", "rewound/0=1:"]);
  expect(await ok(null, urlOf("rewinding"))).toMatchObject({ units: [{ position: 1, lag: 2 }] });
  await connection.request("DeleteRecords", 2, { topics: [{ name: "rewound", partitions: [{ partitionIndex: 0, offset: 2 }] }] });
  expect(await tool.offsets()).toBe("rewound/0=2:");
});

test("a commit of -1 is listed for Kafka clients until it is deleted, and is no position over HTTP", async () => {
  const tool = await clientOf("skipping");
  await tool.commit({ 0: 1, 1: 0 });
  expect([await tool.commit({ 0: -1 }), await tool.offsets()]).toEqual(["NONE", `${TOPIC}/0=-1:,${TOPIC}/1=0:`]);
  expect(await ok(null, urlOf("skipping"))).toMatchObject({ units: [{ position: null }, { position: 0 }] });
  expect([await tool.deleteOffset(0), await tool.offsets()]).toEqual(["NONE", `${TOPIC}/1=0:`]);
});

test("a group that is being deleted does not fail the list", async () => {
  const [owner, lister] = [await clientOf("brief"), await node.connect()];
  const errors = new Set<string>();
  for (let round = 0; round < 10; round++) {
    await owner.commit({ 0: 1 });
    let isDeleted = false;
    const deleted = owner.delete().finally(() => {
      isDeleted = true;
    });
    while (!isDeleted) errors.add(errorName((await lister.request("ListGroups", 5, {})).errorCode));
    errors.add(await deleted);
  }
  expect([...errors]).toEqual(["NONE"]);
});

test("a group has members of one kind at a time, and keeps its offsets when that changes", async () => {
  const [first, second] = [await (await clientOf("mixed")).start(), await clientOf("mixed")];
  await first.commit({ 0: 2 });
  const join = { method: "POST", body: JSON.stringify({ subscription: [NAME], sessionTimeoutMs: 300_000 }) };
  const commit = { method: "PUT", body: JSON.stringify({ offsets: { [UNITS[1]]: { position: 5, metadata: "m" } } }) };
  for (const response of [await send(null, urlOf("mixed/members"), join), await send(null, urlOf("mixed/offsets"), commit)]) {
    expect([response.status, await response.json()]).toMatchObject([409, { error: "inconsistent_protocol" }]);
  }
  await first.leave();

  const joined = await ok(null, urlOf("mixed/members"), join);
  expect(joined.units).toMatchObject([{ position: 2 }, { position: null }]);
  await ok(null, urlOf("mixed/offsets"), commit);
  expect([(await second.join()).error, await second.commit({ 0: 0 })]).toEqual(Array(2).fill("INCONSISTENT_GROUP_PROTOCOL"));
  expect([await first.heartbeat(), await second.deleteOffset(0)]).toEqual(["UNKNOWN_MEMBER_ID", "GROUP_SUBSCRIBED_TO_TOPIC"]);
  const { members } = await second.describe();
  const assignments = members.map(({ memberAssignment }) => decodeConsumerMessage("ConsumerProtocolAssignment", memberAssignment));
  expect(assignments).toMatchObject([{ assignedPartitions: [{ topic: TOPIC, partitions: [0, 1] }] }]);
  await ok(null, urlOf(`mixed/members/${joined.memberId}`), { method: "DELETE" });

  expect(await (await second.start()).offsets()).toBe(`${TOPIC}/0=2:,${TOPIC}/1=5:m`);
});

test("the client's from applies to a topic for which Kafka members have committed nothing", async () => {
  const member = await (await clientOf("migrated")).start();
  await member.leave();
  const group = new PicoClient({ url: node.http.pico }).group("migrated");
  expect(await Array.fromAsync(group.consume([NAME], { from: "tail", live: "off" }))).toEqual([]);
  expect(await group.offsets()).toMatchObject({ [UNITS[0]]: { position: 3 } });
});

test("a new member whose connection closes is not waited for", async () => {
  const [leader, gone] = [await (await clientOf("closed")).start(), await clientOf("closed")];
  const joining = gone.join().catch(() => null);
  await leader.awaitHeartbeat("REBALANCE_IN_PROGRESS");
  gone.connection[Symbol.dispose]();
  await joining;
  await eventually("the member is removed", async () => (await leader.describe()).members.length === 1);
  expect((await leader.join()).members).toHaveLength(1);
});

test("there are coordinators for transactions, but not for share groups", async () => {
  const client = await node.connect();
  const find = async (keyType: number) => errorName((await client.request("FindCoordinator", 3, { key: "tx", keyType })).errorCode);
  expect([await find(1), await find(2)]).toEqual(["NONE", "INVALID_REQUEST"]);
});

test("values beyond the limits are rejected", async () => {
  const client = await clientOf("limits");
  const large = { protocols: [{ name: "range", metadata: new Uint8Array(KAFKA_GROUP_BYTES_MAX * 0.8) }] };
  const wide = {
    protocols: [{ name: "range", metadata: subscriptionTo(...Array.from({ length: GROUP_UNITS_MAX + 1 }, (_, at) => `t${at}`)) }],
  };
  const errors: string[] = [];
  for (const fields of [{ groupId: "g".repeat(256) }, { groupId: ".." }, { groupInstanceId: "i".repeat(256) }, large, wide]) {
    errors.push((await client.join(fields)).error);
  }
  expect(errors).toEqual(["INVALID_GROUP_ID", "INVALID_GROUP_ID", "INVALID_REQUEST", "GROUP_MAX_SIZE_REACHED", "GROUP_MAX_SIZE_REACHED"]);
  expect(await client.commit({ 0: 2n ** 60n })).toBe("OFFSET_OUT_OF_RANGE");
});
