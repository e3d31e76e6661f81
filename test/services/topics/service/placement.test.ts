import { expect, test } from "bun:test";
import { placeSegments } from "../../../../src/services/topics/service/placement.ts";

const node = (nodeId: number, more = {}) => ({ name: { nodeId, nodeEpoch: 1 }, slots: 1, traffic: 0, streamCount: 0, ...more });
const place = (nodes: ReturnType<typeof node>[], count: number) => placeSegments(nodes, count).map(({ nodeId }) => nodeId);

test("segments go round the nodes, least loaded first", () => {
  expect(place([node(1, { traffic: 50 }), node(2, { streamCount: 3 }), node(3)], 4)).toEqual([3, 2, 1, 3]);
});

test("a node gets segments in proportion to its slots", () => {
  expect(place([node(1), node(2, { slots: 3 })], 8).filter((nodeId) => nodeId === 2)).toHaveLength(6);
});

test("segments go to zones first, even if the least loaded nodes share one", () => {
  const nodes = ["a", "a", "b", "b", "c", "c"].map((zone, at) => node(at + 1, { zone, traffic: at }));
  expect(place(nodes, 3)).toEqual([1, 3, 5]);
  expect(place(nodes, 6).sort()).toEqual([1, 2, 3, 4, 5, 6]);
});

test("a partition's zone does not depend on the load, if the partitions divide exactly", () => {
  const nodes = [node(1, { zone: "a", traffic: 9 }), node(2, { zone: "b" })];
  expect([place(nodes, 4), place(nodes, 1)]).toEqual([[1, 2, 1, 2], [2]]);
});
