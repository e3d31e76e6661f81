import { expect, test } from "bun:test";
import { mergeRisksSaturation, oversizedSegments, ownerLoadOf } from "../../../../src/services/topics/policy/saturation.ts";
import { evenLoad, PlanModel } from "./plan-model.ts";

/** The segments stay on one node, as if the balancer could move nothing. The split threshold is 1,000 records a second. */
function saturatedModel(segmentCount = 1): PlanModel {
  const model = new PlanModel(segmentCount);
  model.saturation = 1;
  model.peer = { saturation: 0.1, takesStreams: true };
  return model;
}

test("a saturated node's segment is split until no part is a main load, and the parts do not merge while that lasts", () => {
  const model = saturatedModel().run(3000, evenLoad(80));
  expect([model.count, model.decisions.map(({ second }) => second)]).toEqual([4, [11, 22, 22]]);
  expect(model.decisions[0]?.reason).toBe(
    "load of 80 records/s and 7.8 KiB/s, 100% of the appends of node 1, which has been saturated for 10 s",
  );
  model.saturation = 0.5;
  expect(model.run(200, evenLoad(80)).count).toBe(1);
});

test.each<[string, Partial<PlanModel>, number]>([
  ["the node is only busy", { saturation: 0.75 }, 500],
  ["the node does not report its saturation", { saturation: undefined }, 500],
  ["there is no other node", { peer: null }, 500],
  ["the other node is busy too", { peer: { saturation: 0.7, takesStreams: true } }, 500],
  ["the other node does not report its saturation", { peer: { saturation: undefined, takesStreams: true } }, 500],
  ["the other node takes no streams", { peer: { saturation: 0, takesStreams: false } }, 500],
  ["other streams are the node's main load", { plainStreamCount: 1 }, 500],
  ["the segment has only a trickle", {}, 5],
])("nothing is split if %s", (_, changes, recordsPerSec) => {
  expect(Object.assign(saturatedModel(), changes).run(100, evenLoad(recordsPerSec)).decisions).toEqual([]);
});

test("the split follows at once when a node is added to a saturated one", () => {
  const model = saturatedModel();
  const { peer } = model;
  model.peer = null;
  model.run(60, evenLoad(500)).peer = peer;
  expect(model.run(1, evenLoad(500)).count).toBe(2);
});

test("a trickle merges although something else saturates its node", () => {
  expect(saturatedModel(4).run(200, evenLoad(2)).count).toBe(1);
});

test("neighbours on two nodes stay apart if one node could not carry the whole topic, or while the cost of one is unknown", () => {
  const low = { recordsPerSec: 20, bytesPerSec: 0 };
  const on = (nodeId: number, recordsPerSec: number) => ({
    low,
    owner: ownerLoadOf(nodeId, { recordsPerSec, bytesPerSec: 0, streams: [], saturation: 0.2 }, low),
  });
  const { scaling } = new PlanModel(1).topic;
  const risks = (upperNodeRate: number, topicCost: number) =>
    scaling !== null && mergeRisksSaturation(on(1, 20), on(2, upperNodeRate), topicCost, scaling);
  expect([risks(20, 0.4), risks(20, 1.2), risks(0, 0.2)]).toEqual([false, true, true]);
});

test("a segment with far more than an equal share is oversized only while its topic saturates some node", () => {
  const { scaling } = new PlanModel(1).topic;
  const alone = (nodeId: number, recordsPerSec: number, saturation: number) => {
    const low = { recordsPerSec, bytesPerSec: 0 };
    return { low, owner: ownerLoadOf(nodeId, { ...low, streams: [], saturation }, low) };
  };
  const oversizedOwners = (saturation: number, nodeCount: number) => {
    const segments = [alone(1, 400, saturation), alone(2, 600, 0.7)];
    return scaling === null ? null : [...oversizedSegments(segments, nodeCount, scaling)].map(({ owner }) => owner.nodeId);
  };
  expect([oversizedOwners(1, 3), oversizedOwners(1, 2), oversizedOwners(0.7, 3)]).toEqual([[2], [], []]);
});

test("a saturation that wavers around either limit does not make the layout oscillate", () => {
  for (const mean of [0.55, 0.6, 0.7, 0.8, 0.85]) {
    const model = saturatedModel(2);
    const run = (periods: number) => {
      for (let period = 0; period < periods; period++) {
        model.saturation = mean + (period % 2 === 0 ? 0.09 : -0.09);
        model.run(70, evenLoad(80));
      }
      return model.topic.version;
    };
    const version = run(6);
    expect([mean, run(10)]).toEqual([mean, version]);
  }
});
