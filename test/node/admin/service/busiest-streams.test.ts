import { expect, test } from "bun:test";
import { describeBusiestStreams } from "../../../../src/node/admin/service/busiest-streams.ts";
import { describeNodes, statusLookupOf } from "../../../../src/node/admin/service/nodes.ts";
import type { NodeCore } from "../../../../src/node/core/node-core.ts";
import { append, create, entryOf, NodeGroup, ownerOf, startTransfer } from "../../../services/ownership/node-group.ts";
import { settled } from "../../../support/manual-clock.ts";

function busiestOn(node: NodeCore): ReturnType<typeof describeBusiestStreams> {
  return describeBusiestStreams(
    node.metadata.view,
    (name) => node.trafficOf(name),
    () => true,
  );
}

test("a stream that moved is listed once, with its new owner, while each node shows the appends that it served", async () => {
  using group = new NodeGroup();
  const [first, second] = [await group.start(1), await group.start(2)];
  await create(first, "/moved");
  await append(first, "/moved", "x".repeat(100));
  await startTransfer(first, "/moved", 2);
  await group.until("node 2 owns the stream", () => ownerOf(second, "/moved") === 2);
  await append(second, "/moved", "x".repeat(200));
  await group.clock.advance(2000);
  const { streamId } = entryOf(first, "/moved");
  expect(busiestOn(first)).toEqual([{ name: "/moved", streamId, topic: null, nodeId: 2, appendRecordsPerSec: 0.2, appendBytesPerSec: 30 }]);
  expect(describeNodes(first.metadata, 1, statusLookupOf(first, group.clock)).nodes).toMatchObject([
    { appendRecordsPerSec: 0.1, appendBytesPerSec: 10 },
    { appendRecordsPerSec: 0.1, appendBytesPerSec: 20 },
  ]);
  await group.clock.advance(12_000);
  expect(busiestOn(first)).toEqual([]);
});

test("the ten busiest streams are listed in order, without deleted ones", async () => {
  using group = new NodeGroup();
  const node = await group.start(1);
  for (let at = 1; at <= 12; at++) {
    await create(node, `/s${at}`);
    await append(node, `/s${at}`, "x".repeat(100 * at));
  }
  await group.clock.advance(2000);
  await settled(node.streams.delete("/s11"));
  expect(busiestOn(node).map(({ name }) => name)).toEqual([12, 10, 9, 8, 7, 6, 5, 4, 3, 2].map((at) => `/s${at}`));
});
