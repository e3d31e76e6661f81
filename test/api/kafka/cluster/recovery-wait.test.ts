import { expect, test } from "bun:test";
import { Brokers, NO_BROKER } from "../../../../src/api/kafka/brokers.ts";
import { ClusterMetadata } from "../../../../src/api/kafka/cluster/metadata.ts";
import { GroupCall } from "../../../../src/api/kafka/groups/group-call.ts";
import type { Call, KafkaContext } from "../../../../src/api/kafka/handler.ts";
import { Notices } from "../../../../src/api/kafka/notices.ts";
import { Partitions } from "../../../../src/api/kafka/partitions.ts";
import { findCoordinator } from "../../../../src/api/kafka/transactions/find-coordinator.ts";
import { groupStreamName } from "../../../../src/services/groups/core/group-service.ts";
import { create, NodeGroup, nameOf } from "../../../services/ownership/node-group.ts";
import { quiet, settled } from "../../../support/manual-clock.ts";
import { silentLog } from "../../../support/silent-log.ts";

/** Returns node 1 as a broker, at the moment when it has fenced the owner of the topic `a` and of the group `g`. */
async function fenceOwner(group: NodeGroup) {
  const { clock } = group;
  const survivor = await group.start(1);
  const victim = await group.start(2);
  await create(victim, "/a");
  await create(victim, groupStreamName("g"));
  const victimName = nameOf(victim);
  victim.abandon();
  await group.until("the victim is fenced", () => survivor.metadata.view.registration(victimName)?.state === "fenced");
  const notices = new Notices(clock, silentLog);
  const brokers = new Brokers({ ...survivor, clock, notices, addressOf: ({ nodeId }) => ({ host: "localhost", port: nodeId }) });
  const context = { ...survivor, clock, notices, brokers, partitions: new Partitions(survivor), settings: {} } as unknown as KafkaContext;
  const nextRequest = new AbortController();
  const { signal } = new AbortController();
  const call = { grant: null, connectionNumber: 1, clientSoftware: "", signal, whileQuiet: () => nextRequest.signal } as Call;
  const metadata = new ClusterMetadata(context, {} as never, { uuidOf: () => "" } as never);
  const leader = async (): Promise<number | undefined> => {
    const { topics } = await metadata.metadata({ version: 12, body: { topics: [{ name: "a" }] } } as never, call);
    return topics[0]?.partitions[0]?.leaderId;
  };
  const coordinator = () => findCoordinator({ version: 3, body: { key: "g", keyType: 0 } } as never, new GroupCall(context, call));
  return { holds: survivor.holds, nextRequest, leader, coordinator };
}

test("a repeated Metadata request and FindCoordinator wait for the recovery, and name the successor", async () => {
  using group = new NodeGroup();
  const { holds, leader, coordinator } = await fenceOwner(group);
  expect(await settled(leader())).toBe(NO_BROKER);
  const searches = Promise.all([leader(), coordinator()]);
  await group.until("both are held", () => holds.count === 2, 500);
  await group.until("both have gone on", () => holds.count === 0);
  expect(await settled(searches)).toMatchObject([1, { nodeId: 1 }]);
});

test("the next request of the connection ends the wait", async () => {
  using group = new NodeGroup();
  const { holds, leader, nextRequest } = await fenceOwner(group);
  await settled(leader());
  const search = leader();
  await quiet();
  expect(holds.count).toBe(1);
  nextRequest.abort();
  expect(await settled(search)).toBe(NO_BROKER);
});
