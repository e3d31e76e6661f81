import { expect, test } from "bun:test";
import { Brokers, type BrokersDeps } from "../../src/kafka/brokers.ts";
import { Notices } from "../../src/kafka/notices.ts";
import type { StreamEntry } from "../../src/metadata/state/entries.ts";
import { ManualClock } from "../support/manual-clock.ts";
import { silentLog } from "../support/silent-log.ts";

const nameOf = (nodeId: number) => ({ nodeId, nodeEpoch: 1 });
const STREAMS = Array.from({ length: 60 }, (_, at) => ({ name: `/s${at}`, transfer: null }) as StreamEntry);

/** The leaders of all streams as node `self` sees them. Node 3 has no slots. Each node lists itself first. */
function leadersAt(self: number, { owner = null as number | null, lost = 0, portOf = (nodeId: number): number | null => nodeId } = {}) {
  const view = {
    unendedRegistrations: () => [...new Set([self, 1, 2, 3])].map((nodeId) => ({ name: nameOf(nodeId) })),
    ownerOf: () => (owner === null ? null : { owner: { name: nameOf(owner) } }),
    node: (nodeId: number) => ({ slots: nodeId === 3 ? 0 : 1 }),
  };
  const brokers = new Brokers({
    metadata: { view, registration: nameOf(self) } as unknown as BrokersDeps["metadata"],
    router: { isLost: ({ nodeId }) => nodeId === lost },
    liveness: { takesStreams: () => true, isServing: () => true },
    notices: new Notices(new ManualClock(), silentLog),
    addressOf: ({ nodeId }) => {
      const port = portOf(nodeId);
      return port === null ? null : { host: "127.0.0.1", port };
    },
  });
  return STREAMS.map((entry) => brokers.leaderOf(entry)?.nodeId ?? null);
}

test("all nodes give an unowned stream the same leader, among the responsive brokers with slots", () => {
  expect([leadersAt(2), leadersAt(3)]).toEqual([leadersAt(1), leadersAt(1)]);
  expect(new Set(leadersAt(1))).toEqual(new Set([1, 2]));
  expect(new Set(leadersAt(3, { lost: 1 }))).toEqual(new Set([2]));
});

test("a stream has no leader while its owner is lost, has no listener, or has this node's address", () => {
  expect(leadersAt(1, { owner: 2 })[0]).toBe(2);
  expect(leadersAt(1, { owner: 2, lost: 2 })[0]).toBeNull();
  expect(leadersAt(1, { owner: 2, portOf: (nodeId) => (nodeId === 2 ? null : nodeId) })[0]).toBeNull();
  expect(leadersAt(1, { owner: 2, portOf: () => 9092 })[0]).toBeNull();
});
