/** When the log gets this build's command version. `test/e2e/cluster/failover/upgrade.test.ts` runs the real floor release. */
import { expect, test } from "bun:test";
import { encodeBatch, encodeCommand } from "../../../src/metadata/commands/command-format.ts";
import { COMMAND_VERSION, requireFeature } from "../../../src/metadata/commands/features.ts";
import { FLOOR_VERSION } from "../../../src/metadata/commands/floor.ts";
import type { NodeCore } from "../../../src/node/core/node-core.ts";
import { registerCommand } from "../../metadata/state-fixture.ts";
import { append, bodies, create, NodeGroup, nameOf } from "../../services/ownership/node-group.ts";
import { NO_ADDRESSES } from "../../support/core-settings.ts";
import { settled } from "../../support/manual-clock.ts";
import { startCore } from "../../support/memory-core.ts";
import { registerAsVersion } from "../../support/older-version.ts";

const FEATURE = { since: COMMAND_VERSION, label: "the newest setting" };
/** Many rounds of maintenance, and several failover timeouts. */
const LONG_MS = 30_000;

/** The node has one record in its WAL, in the stream `/<nodeId>`. */
async function startOlder(group: NodeGroup, nodeId: number): Promise<NodeCore> {
  const core = await group.open(nodeId);
  registerAsVersion(core.metadata, FLOOR_VERSION);
  await startCore(group.clock, core);
  await create(core, `/${nodeId}`, ["kept"]);
  return core;
}

async function stop(group: NodeGroup, node: NodeCore): Promise<void> {
  let isStopped = false;
  const stopping = node.stop().finally(() => (isStopped = true));
  await group.until("the node has stopped", () => isStopped);
  await stopping;
}

function versionOf({ metadata }: NodeCore): number {
  return metadata.view.commandVersion;
}

function untilRaised(group: NodeGroup, node: NodeCore): Promise<void> {
  return group.until("the log is raised", () => versionOf(node) === COMMAND_VERSION);
}

test("a new cluster has the version from its first row", async () => {
  using group = new NodeGroup();
  const { view } = (await group.start(1)).metadata;
  expect([view.appliedIndex, view.commandVersion, view.version18AtMs]).toEqual([1, COMMAND_VERSION, 0]);
  expect(() => requireFeature(view, FEATURE)).not.toThrow();
});

test.each(["stopped", "crashed"])("a node that replaces the last older one, which has %s, raises the log before it serves", async (end) => {
  using group = new NodeGroup();
  const older = await startOlder(group, 1);
  if (end === "stopped") await stop(group, older);
  else older.abandon();
  const node = await group.start(1);
  expect([versionOf(node), await bodies(node, "/1")]).toEqual([COMMAND_VERSION, ["kept"]]);
});

test("the view tells when the last older node went, and a restart does not change that", async () => {
  using group = new NodeGroup();
  const older = await startOlder(group, 1);
  expect(older.metadata.view.version18AtMs).toBe(Number.POSITIVE_INFINITY);
  await group.clock.advance(1000);
  const stoppedAtMs = older.metadata.databaseNowMs();
  await stop(group, older);
  const node = await group.start(1);
  const { version18AtMs } = node.metadata.view;
  expect(version18AtMs).toBeWithin(stoppedAtMs, node.metadata.databaseNowMs() + 1);
  await stop(group, node);
  await group.clock.advance(1000);
  expect((await group.start(1)).metadata.view.version18AtMs).toBe(version18AtMs);
});

test("a start that is refused for a hole in the older run's WAL leaves the way back open", async () => {
  using group = new NodeGroup();
  const older = await startOlder(group, 1);
  for (const body of ["a", "b", "c", "d"]) await append(older, "/1", body);
  older.abandon();
  const { objects } = await group.store.list("c/wal/", { after: null, limit: 100 });
  await group.store.delete([objects.at(-3).key]);

  const node = await group.open(1);
  await expect(startCore(group.clock, node)).rejects.toThrow("missing");
  expect(versionOf(node)).toBe(FLOOR_VERSION);
});

test("the log stays at the floor while any older node is live, and a refusal names that node", async () => {
  using group = new NodeGroup();
  const first = await startOlder(group, 1);
  await startOlder(group, 2);
  const node = await group.start(3);
  await stop(group, first);
  await group.clock.advance(LONG_MS);
  expect(versionOf(node)).toBe(FLOOR_VERSION);
  expect(() => requireFeature(node.metadata.view, FEATURE)).toThrow("the newest setting cannot be used yet: node 2 runs an older version");
});

test.each(["stopped", "crashed"])("once the last older node has %s, one command raises the log and keeps such nodes out", async (end) => {
  using group = new NodeGroup();
  const older = await startOlder(group, 1);
  const node = await group.start(2);
  let raiseCount = 0;
  node.metadata.onApplied((commands) => {
    raiseCount += commands.filter(({ type }) => type.startsWith("enable_version_")).length;
  });
  if (end === "stopped") await stop(group, older);
  else older.abandon();
  await untilRaised(group, node);
  await group.clock.advance(LONG_MS);
  expect([raiseCount, await bodies(node, "/1")]).toEqual([1, ["kept"]]);

  const late = await group.open(1);
  registerAsVersion(late.metadata, FLOOR_VERSION);
  await expect(settled(late.start(NO_ADDRESSES))).rejects.toThrow("too old for the cluster's command version");
});

test("the default mirror of Postgres starts once the last older node has gone, and delays no delete until then", async () => {
  using group = new NodeGroup();
  const older = await startOlder(group, 1);
  const node = await group.start(2, { isMirrored: true, mirrorsAfterUpgrade: true, canDatabaseFailOver: true });
  const keysBelow = async (prefix: string) => (await group.store.list(prefix, { after: null, limit: 100 })).objects;
  await create(node, "/2", ["kept"]);
  const segments = await keysBelow("c/wal/2/");
  await settled(node.engine.uploadNow());
  await settled(node.engine.trimmer.trimNow());
  await group.clock.advance(LONG_MS);
  expect(await keysBelow("c/wal/2/")).not.toContainEqual(segments[0]);
  expect(await keysBelow("c/mirror/")).toEqual([]);

  await stop(group, older);
  await untilRaised(group, node);
  await group.until("the mirror has every command", () => node.mirror.stats.behindRows === 0);
  expect(await keysBelow("c/mirror/log/")).not.toEqual([]);
});

test("a database outage does not make a running older node count as gone", async () => {
  using group = new NodeGroup();
  const older = await startOlder(group, 1);
  const node = await group.start(2);
  for (const sql of group.connections) sql.faultOf = () => "refuse";
  await group.clock.advance(LONG_MS);
  for (const sql of group.connections) sql.faultOf = () => null;
  await group.clock.advance(LONG_MS);
  expect([versionOf(node), node.metadata.view.registration(nameOf(older))?.state]).toEqual([FLOOR_VERSION, "live"]);
});

/** Returns a node whose last older peer has stopped, and whose database rejects commands. */
async function startWithPendingRaise(group: NodeGroup): Promise<NodeCore> {
  const older = await startOlder(group, 1);
  const node = await group.start(2);
  group.connections[1].faultOf = (method) => (method === "insertBatch" ? "refuse" : null);
  await stop(group, older);
  await group.clock.advance(3000);
  expect(versionOf(node)).toBe(FLOOR_VERSION);
  return node;
}

test("a raise that the database rejects is repeated, and a feature is refused until then", async () => {
  using group = new NodeGroup();
  const node = await startWithPendingRaise(group);
  expect(() => requireFeature(node.metadata.view, FEATURE)).toThrow("the database has not recorded that all nodes are upgraded");
  group.connections[1].faultOf = () => null;
  await untilRaised(group, node);
});

test("a node that crashes before its raise makes up for it at its next start", async () => {
  using group = new NodeGroup();
  (await startWithPendingRaise(group)).abandon();
  expect(versionOf(await group.start(2))).toBe(COMMAND_VERSION);
});

test("an older node that registers just ahead of the raise is fenced like a crashed one", async () => {
  using group = new NodeGroup();
  const older = await startOlder(group, 1);
  const node = await group.start(2);
  await stop(group, older);
  const late = { nodeId: 3, nodeEpoch: 1 };
  const { wal } = node.metadata.view.registration(nameOf(node));
  const sql = group.connections[1];
  const insertBatch = sql.insertBatch.bind(sql);
  sql.insertBatch = async (batch) => {
    const [batchVersion] = batch.payload;
    if (batchVersion === COMMAND_VERSION) {
      const payload = encodeBatch([encodeCommand({ ...registerCommand(late), wal, commandVersion: FLOOR_VERSION })]);
      await insertBatch({ rowId: "1".repeat(32), proposer: late, batch: 0, payload, fences: [] });
    }
    return insertBatch(batch);
  };
  await untilRaised(group, node);
  expect(node.metadata.view.registration(late)?.state).toBe("live");
  // It sends no heartbeats, because it stops at the row that it cannot read.
  await group.until("it is fenced", () => node.metadata.view.registration(late)?.state !== "live");
  expect(await bodies(node, "/1")).toEqual(["kept"]);
});
