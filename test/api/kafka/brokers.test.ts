import { expect, test } from "bun:test";
import { Brokers, type BrokersDeps } from "../../../src/api/kafka/brokers.ts";
import { Notices } from "../../../src/api/kafka/notices.ts";
import type { StreamEntry } from "../../../src/metadata/state/entries.ts";

const nameOf = (nodeId: number) => ({ nodeId, nodeEpoch: 1 });
const STREAMS = Array.from({ length: 60 }, (_, at) => ({ name: `/s${at}`, transfer: null }) as StreamEntry);

interface Cluster {
  /** The ids of the nodes that are short of memory. */
  readonly short?: readonly number[];
  readonly owner?: number | null;
  readonly lost?: number;
  readonly portOf?: (nodeId: number) => number | null;
  readonly uptimeMs?: number;
  /** Receives the warnings. */
  readonly warnings?: string[];
}

/** The leaders of all streams as node `self` sees them. Node 3 has no slots. Each node lists itself first. */
function leadersAt(
  self: number,
  { owner = null, lost = 0, short = [], portOf = (nodeId) => nodeId, uptimeMs = 0, warnings = [] }: Cluster = {},
) {
  let nowMs = 0;
  const clock = { monotonicMs: () => nowMs };
  const view = {
    unendedRegistrations: () => [...new Set([self, 1, 2, 3])].map((nodeId) => ({ name: nameOf(nodeId) })),
    ownerOf: () => (owner === null ? null : { owner: { name: nameOf(owner) } }),
    node: (nodeId: number) => ({ slots: nodeId === 3 ? 0 : 1 }),
  };
  const brokers = new Brokers({
    clock,
    metadata: { view, registration: nameOf(self) } as unknown as BrokersDeps["metadata"],
    router: { isLost: ({ nodeId }) => nodeId === lost },
    liveness: {
      takesStreams: () => true,
      isServing: () => true,
      zoneOf: () => null,
      memoryShortageOf: ({ nodeId }) => Number(short.includes(nodeId)),
    },
    notices: new Notices(clock, { warn: (message) => void warnings.push(message) }),
    addressOf: ({ nodeId }) => {
      const port = portOf(nodeId);
      return port === null ? null : { host: "127.0.0.1", port };
    },
  });
  nowMs = uptimeMs;
  return STREAMS.map((entry) => brokers.leaderOf(entry)?.nodeId ?? null);
}

test("all nodes give an unowned stream the same leader, among the responsive brokers with slots", () => {
  expect([leadersAt(2), leadersAt(3)]).toEqual([leadersAt(1), leadersAt(1)]);
  expect(new Set(leadersAt(1))).toEqual(new Set([1, 2]));
  expect(new Set(leadersAt(3, { lost: 1 }))).toEqual(new Set([2]));
});

test("an unowned stream avoids a broker that is short of memory, unless all with slots are", () => {
  expect(new Set(leadersAt(1, { short: [1] }))).toEqual(new Set([2]));
  expect(leadersAt(1, { short: [1, 2] })).toEqual(leadersAt(1));
});

test("a stream has no leader while its owner is lost, has no listener, or has this node's address", () => {
  expect(leadersAt(1, { owner: 2 })[0]).toBe(2);
  expect(leadersAt(1, { owner: 2, lost: 2 })[0]).toBeNull();
  expect(leadersAt(1, { owner: 2, portOf: (nodeId) => (nodeId === 2 ? null : nodeId) })[0]).toBeNull();
  expect(leadersAt(1, { owner: 2, portOf: () => 9092 })[0]).toBeNull();
});

test.each<[string, Cluster, number]>([
  ["has no listener", { portOf: (nodeId) => (nodeId === 2 ? null : nodeId) }, 1],
  ["has long had this node's address", { portOf: () => 9092, uptimeMs: 60_000 }, 1],
  ["was fenced while its last heartbeat is fresh", { lost: 2, uptimeMs: 60_000 }, 0],
  ["was just replaced by this node at the same address", { portOf: () => 9092 }, 0],
])("the advice to set --kafka-listen is given only if it helps: the owner %s", (_, cluster, count) => {
  const warnings: string[] = [];
  leadersAt(1, { ...cluster, owner: 2, warnings });
  expect(warnings).toEqual(Array(count).fill(expect.stringContaining("set --kafka-listen")));
});
