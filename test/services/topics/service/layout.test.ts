import { expect, test } from "bun:test";
import { describeTopic } from "../../../../src/services/topics/service/layout.ts";

test("a layout promises the stored parts of a fenced append", () => {
  const view = { topics: { activeOf: () => [] }, unendedRegistrations: () => [] };
  const topic = { name: "/orders", topicId: 1, scaling: null, active: [], decisions: [] };
  expect(describeTopic({ view, trafficOf: () => null, listener: null }, topic, true).listsStoredParts).toBe(true);
});
