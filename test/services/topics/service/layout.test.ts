import { expect, test } from "bun:test";
import { describeTopic } from "../../../../src/services/topics/service/layout.ts";

function layoutWithNodes(commandVersions) {
  const nodes = commandVersions.map((commandVersion, at) => ({ name: { nodeId: at + 1, nodeEpoch: 1 }, state: "live", commandVersion }));
  const view = { topics: { activeOf: () => [] }, unendedRegistrations: () => nodes };
  const topic = { name: "/orders", topicId: 1, scaling: null, active: [], decisions: [] };
  return describeTopic({ view, trafficOf: () => null, listener: null }, topic, true);
}

test("a layout promises the stored parts of a fenced append only once every node lists them", () => {
  expect(layoutWithNodes([14, 13]).listsStoredParts).toBe(false);
  expect(layoutWithNodes([14, 14]).listsStoredParts).toBe(true);
});
