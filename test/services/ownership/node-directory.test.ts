import { expect, test } from "bun:test";
import { RESTORE_WAL } from "../../../src/domain/identity/wal-identity.ts";
import { OWNER_SILENCE_MS } from "../../../src/domain/limits.ts";
import { LISTED_NODES_MAX, NodeDirectory, type NodeDirectoryDeps } from "../../../src/services/ownership/node-directory.ts";

function nodeOf(nodeId: number, state = "live") {
  const addresses = { pico: `http://node-${nodeId}`, durableStreams: null };
  return {
    name: { nodeId, nodeEpoch: 1 },
    state,
    addresses,
    failoverTimeoutMs: 5000,
    wal: { description: "meta" },
    streamIdBlocks: [nodeId],
  };
}

function restoreAt(registeredAtMs: number) {
  return { ...nodeOf(99, "ended"), wal: { description: RESTORE_WAL }, registeredAtMs };
}

function directoryOf(nodes: readonly ReturnType<typeof nodeOf>[], { nodeId = 1, viewAgeMs = 0 } = {}): NodeDirectory {
  const view = { registrations: () => nodes, unendedRegistrations: () => nodes.filter(({ state }) => state !== "ended") };
  const metadata = { view, viewAgeMs, registration: { nodeId, nodeEpoch: 1 }, onApplied: () => {} };
  return new NodeDirectory({
    metadata: metadata as unknown as NodeDirectoryDeps["metadata"],
    clusterIdentity: "identity",
    mode: "redirect",
  });
}

test("in a large cluster, each node lists itself and the next few, under the same version", () => {
  const nodes = Array.from({ length: 30 }, (_, at) => nodeOf(at + 1));
  const [first, last] = [1, 30].map((nodeId) => directoryOf(nodes, { nodeId }).listFor("pico", "none"));
  expect(first?.urls).toHaveLength(LISTED_NODES_MAX);
  expect(last?.urls.slice(0, 2)).toEqual(["http://node-30", "http://node-1"]);
  expect(last?.version).toBe(first?.version);
});

test("a fenced node is left out, which changes the version", () => {
  const before = directoryOf([nodeOf(1), nodeOf(2), nodeOf(3)]).status.version;
  const after = directoryOf([nodeOf(1), nodeOf(2, "fenced"), nodeOf(3)]);
  expect(after.listFor("pico", before)?.urls).toEqual(["http://node-1", "http://node-3"]);
});

test("an original and each of its restored copies are different clusters", () => {
  const clusters = [[], [restoreAt(1000)], [restoreAt(2000)]].map((restores) => directoryOf([...restores, nodeOf(1)]).cluster);
  expect(new Set(clusters).size).toBe(3);
});

test("a node is isolated once its view is old", () => {
  const ages = [0, OWNER_SILENCE_MS];
  expect(ages.map((viewAgeMs) => directoryOf([nodeOf(1)], { viewAgeMs }).status.isIsolated)).toEqual([false, true]);
});
