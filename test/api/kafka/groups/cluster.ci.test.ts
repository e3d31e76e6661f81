/** A Kafka group on two nodes, whose coordinator moves. */
import { expect, test } from "bun:test";
import { ok } from "../../../services/auth/secure-cluster.ts";
import { eventually } from "../../../support/eventually.ts";
import { startKafkaCluster } from "../support/nodes.ts";
import { ConsumerClient, settle } from "./consumer-client.ts";
import { GroupClient } from "./group-client.ts";

test("only the coordinator serves a group, and its members carry on when that node stops", async () => {
  await using cluster = await startKafkaCluster();
  const { first, second } = cluster;
  await ok(null, `${first.http.pico}/t`, { method: "PUT", headers: { "pico-partitions": "2" } });
  const probes = [new GroupClient(await first.connect(), "g", "t"), new GroupClient(await second.connect(), "g", "t")];
  const [found, foundElsewhere] = await Promise.all(probes.map((probe) => probe.find()));
  expect(found).toEqual(foundElsewhere);
  const [owner, other] = found?.port === first.port ? [first, second] : [second, first];
  const stranger = new GroupClient(await other.connect(), "g", "t");
  expect([(await stranger.join()).error, await stranger.commit({ 0: 1 }), await stranger.offsets()]).toEqual(
    Array(3).fill("NOT_COORDINATOR"),
  );

  const member = await new GroupClient(await owner.connect(), "g", "t").start();
  expect([await member.commit({ 0: 3 }), (await member.listed())?.groupId, await stranger.listed()]).toEqual(["NONE", "g", undefined]);

  await owner[Symbol.asyncDispose]();
  await eventually("the other node is the coordinator", async () => (await stranger.find()).port === other.port);
  member.connection = stranger.connection;
  await member.awaitHeartbeat("NONE");
  expect([(await member.sync()).assignment, await member.offsets()]).toEqual([member.assignmentOf([0, 1]), "t/0=3:"]);
  expect([await member.commit({ 0: 4 }), (await member.listed())?.groupState]).toEqual(["NONE", "Stable"]);
}, 120_000);

test("with the consumer protocol, a new coordinator moves no partition, and finishes a hand-over", async () => {
  await using cluster = await startKafkaCluster();
  const { first, second } = cluster;
  await ok(null, `${first.http.pico}/t`, { method: "PUT", headers: { "pico-partitions": "4" } });
  const found = await new GroupClient(await first.connect(), "g", "t").find();
  const [owner, other] = found.port === first.port ? [first, second] : [second, first];
  const [giver, taker] = [new ConsumerClient(await owner.connect(), "g", "t"), new ConsumerClient(await owner.connect(), "g", "t")];
  for (const member of [giver, taker]) await member.enter();
  await giver.report();
  const epoch = giver.generationId;

  await owner[Symbol.asyncDispose]();
  for (const member of [taker, giver]) {
    member.connection = await other.connect();
    await eventually("the other node is the coordinator", async () => (await member.beat()) === "NONE");
  }
  expect([giver.generationId, giver.partitions, taker.partitions]).toEqual([epoch, [0, 1], []]);
  await settle(giver, taker);
  expect([giver.partitions.join(), taker.partitions.join()]).toEqual(["0,1", "2,3"]);
}, 120_000);
