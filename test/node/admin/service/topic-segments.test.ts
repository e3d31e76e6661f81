import { expect, test } from "bun:test";
import { describeBusiestStreams } from "../../../../src/node/admin/service/busiest-streams.ts";
import { requestTransfer } from "../../../../src/node/admin/service/operations.ts";
import { findStream } from "../../../../src/node/admin/service/topic-segments.ts";
import type { NodeCore } from "../../../../src/node/core/node-core.ts";
import type { TopicShape } from "../../../../src/services/topics/topic-service.ts";
import { append, create, NodeGroup, ownerOf } from "../../../services/ownership/node-group.ts";
import { settled } from "../../../support/manual-clock.ts";

async function createTopic(node: NodeCore, name: string, shape: TopicShape): Promise<void> {
  await settled(node.topics.create({ name, contentType: "text/plain", retention: undefined, shape }));
}

test("a topic needs a segment that exists, and the error lists the choices", async () => {
  using group = new NodeGroup();
  const node = await group.start(1);
  await createTopic(node, "/elastic", { minSegments: 18, maxSegments: 32 });
  await createTopic(node, "/fixed", { partitions: 4 });
  await create(node, "/plain");
  const { view } = node.metadata;
  expect(findStream(view, "/elastic", 1)?.name).toBe("segment 1 of /elastic");
  expect(findStream(view, "/fixed", 3)?.name).toBe("partition 3 of /fixed");
  expect(findStream(view, "/plain", 0)?.name).toBe("/plain");
  expect(findStream(view, "/none", 1)).toBeNull();
  expect(() => findStream(view, "/elastic", null)).toThrow(/is a topic.*--segment.*active segments are 0, 1, .*, 15 and 2 more$/);
  expect(() => findStream(view, "/fixed", 4)).toThrow("topic /fixed has no partition 4; its partitions are 0 to 3");
  expect(() => findStream(view, "/plain", 1)).toThrow("stream /plain is not a topic, so it has no segment 1");
  expect([view.topics.size, view.topics.segmentCount]).toEqual([2, 22]);
});

test("a transfer moves one segment, and rejects a whole topic", async () => {
  using group = new NodeGroup();
  const first = await group.start(1);
  await createTopic(first, "/orders", { minSegments: 2, maxSegments: 2 });
  const second = await group.start(2);
  await group.clock.advance(2000);
  const transfer = (request: { readonly segment?: number; readonly toNode: number }) =>
    settled(requestTransfer(second, group.clock, { stream: "/orders", ...request }));
  await expect(transfer({ toNode: 2 })).rejects.toMatchObject({ code: "bad_request" });
  await expect(transfer({ segment: 2, toNode: 2 })).rejects.toMatchObject({ code: "not_found" });
  await expect(transfer({ segment: 1, toNode: 1 })).rejects.toThrow("node 1 already owns segment 1 of /orders");
  expect(await transfer({ segment: 1, toNode: 2 })).toMatchObject({ stream: "/orders", segment: 1, toNode: 2, pending: true });
  await group.until("node 2 owns the segment", () => ownerOf(second, "segment 1 of /orders") === 2);
  expect(ownerOf(second, "segment 0 of /orders")).toBe(1);
});

test("a busy partition is listed with its topic", async () => {
  using group = new NodeGroup();
  const node = await group.start(1);
  await createTopic(node, "/orders", { partitions: 2 });
  await append(node, "partition 1 of /orders", "x");
  await group.clock.advance(2000);
  expect(
    describeBusiestStreams(
      node.metadata.view,
      (name) => node.trafficOf(name),
      () => true,
    ),
  ).toMatchObject([{ name: "partition 1 of /orders", topic: { name: "/orders", segment: 1 } }]);
});
