/** A position beyond the tail, as a restore leaves one, when the cluster has restarted and new records have arrived since. */
import { expect, test } from "bun:test";
import type { NodeCore } from "../../../src/node/core/node-core.ts";
import { settled } from "../../support/manual-clock.ts";
import { append, create, entryOf, NodeGroup } from "../ownership/node-group.ts";
import { joinRequest } from "./classic/requests.ts";

const NEVER = new AbortController().signal;

function commit({ groups }: NodeCore, position: number) {
  return settled(groups.commit("g", [{ unit: "/t", streamId: null, position, metadata: "kept" }], null));
}

async function offsetOf({ groups }: NodeCore) {
  return (await settled(groups.offsets("g", []))).get("/t");
}

/** The second node takes no streams. */
async function start(nodes: NodeGroup): Promise<NodeCore> {
  const node = await nodes.start(1);
  await nodes.start(2, { slots: 0 });
  await nodes.clock.advance(2000);
  return node;
}

async function crashAll(nodes: NodeGroup): Promise<NodeCore> {
  for (const node of nodes.nodes) node.abandon();
  await nodes.clock.advance(10_000);
  return start(nodes);
}

test("a single node keeps a position that was committed beyond the tail", async () => {
  using nodes = new NodeGroup();
  const node = await nodes.start(1);
  await create(node, "/t", ["a"]);
  await commit(node, 4);
  expect(await offsetOf(await crashAll(nodes))).toMatchObject({ position: 4 });
});

test("the position moves back to the first new record, however late the group is loaded", async () => {
  using nodes = new NodeGroup();
  let node = await start(nodes);
  await create(node, "/t", ["a", "b"]);
  await commit(node, 4);
  node = await crashAll(nodes);
  for (const body of ["c", "d", "e"]) await append(node, "/t", body);
  node = await crashAll(nodes);
  expect(await offsetOf(node)).toEqual({ position: 2, metadata: "kept" });
  await commit(node, 4);
  expect(await offsetOf(await crashAll(nodes))).toMatchObject({ position: 4 });
});

test("a Kafka member that outlived the restore must join again", async () => {
  using nodes = new NodeGroup();
  let node = await start(nodes);
  await create(node, "/t", ["a"]);
  const { memberId } = await settled(node.groups.classic.join("g", joinRequest(null), NEVER));
  const claim = { memberId, instanceId: null, generation: 1 };
  const shares = new Map([[memberId, { assignment: "AQ==", assigned: [] }]]);
  await settled(node.groups.classic.sync("g", { ...claim, protocolType: null, protocolName: null, shares }, NEVER));
  await settled(node.groups.classic.commit("g", { offsets: [[entryOf(node, "/t").streamId, 5, null]], deletedOffsets: [] }, claim));
  node = await crashAll(nodes);
  expect(await settled(node.groups.classic.heartbeat("g", claim).catch((error) => error.code))).toBe("unknown_member");
  expect(await offsetOf(node)).toMatchObject({ position: 1 });
});

test("an offset that waits for its transaction moves back too", async () => {
  using nodes = new NodeGroup();
  let node = await start(nodes);
  await create(node, "/t", ["a", "b"]);
  await commit(node, 1);
  const staged = { id: "t", producerId: "7", offsets: [[entryOf(node, "/t").streamId, 5, null] as const], enlist: async () => 1 };
  await settled(node.groups.transactional.stage("g", staged, { memberId: "", instanceId: null, generation: -1 }));
  node = await crashAll(nodes);
  expect(await offsetOf(node)).toMatchObject({ position: 1 });
  await settled(node.groups.transactional.end("g", { producerId: "7", number: 1, isCommit: true }));
  expect(await offsetOf(node)).toMatchObject({ position: 2 });
});

test("timestamps from before the clock was set back do not move a position", async () => {
  using nodes = new NodeGroup();
  let node = await start(nodes);
  await create(node, "/t", ["a"]);
  for (const offsetMs of [3_600_000, 0]) {
    nodes.database.clockOffsetMs = offsetMs;
    await nodes.clock.advance(5000);
    await append(node, "/t", "b");
  }
  await commit(node, 3);
  node = await crashAll(nodes);
  expect(await offsetOf(node)).toMatchObject({ position: 3 });
});
