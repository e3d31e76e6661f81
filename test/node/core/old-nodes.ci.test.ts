/** The races of a start on a log below the floor. `test/e2e/compatibility/upgrades.test.ts` runs the real releases. */
import { expect, test } from "bun:test";
import { generateToken } from "../../../src/domain/auth/token-format.ts";
import { COMMAND_VERSION } from "../../../src/metadata/commands/features.ts";
import { FLOOR_VERSION } from "../../../src/metadata/commands/floor.ts";
import { NO_INCARNATION_LOCK } from "../../../src/node/backends/incarnation-lock.ts";
import type { NodeCore } from "../../../src/node/core/node-core.ts";
import { nodeMarkerKey } from "../../../src/node/core/shared-store-check.ts";
import { append, bodies, create, NodeGroup, nameOf, ownerOf } from "../../services/ownership/node-group.ts";
import { coreSettings, NO_ADDRESSES } from "../../support/core-settings.ts";
import { settled } from "../../support/manual-clock.ts";
import { SeededRandom } from "../../support/seeded-random.ts";

const { failoverTimeoutMs } = coreSettings();
const OLD_VERSION = 2;
const REFUSAL = { code: "incompatible", message: expect.stringMatching(/upgrade all nodes to 0\.11\.0 first.* or stop all nodes/) };

/** The node registers as an old release does, and has one record in its WAL, in the stream `/<nodeId>`. */
async function startOld(group: NodeGroup, nodeId: number): Promise<NodeCore> {
  const core = await group.open(nodeId);
  const { metadata } = core;
  const register = metadata.register.bind(metadata);
  metadata.register = (command, counter) => register({ ...command, commandVersion: OLD_VERSION }, counter);
  // An old release does not look for old nodes when it starts.
  metadata.view.unendedRegistrations = () => [];
  const startLoops = metadata.start.bind(metadata);
  metadata.start = (sources) => {
    delete metadata.view.unendedRegistrations;
    startLoops(sources);
  };
  await settled(core.start(NO_ADDRESSES));
  await create(core, `/${nodeId}`, ["kept"]);
  return core;
}

async function crashOld(group: NodeGroup, ...nodeIds: number[]): Promise<NodeCore[]> {
  const nodes: NodeCore[] = [];
  for (const nodeId of nodeIds) nodes.push(await startOld(group, nodeId));
  for (const node of nodes) node.abandon();
  return nodes;
}

function openWithoutLock(group: NodeGroup, nodeId: number, settings = {}): Promise<NodeCore> {
  return group.open(nodeId, settings, undefined, undefined, NO_INCARNATION_LOCK);
}

/** Returns the error of the start, or "started". */
async function resultOf(group: NodeGroup, starting: Promise<unknown>): Promise<unknown> {
  let result: unknown;
  starting.then(
    () => (result = "started"),
    (error) => (result = error),
  );
  await group.until("the start has ended", () => result !== undefined);
  return result;
}

/** Runs `action` when the node has made all its checks, and is about to register for the first time. */
function beforeRegistering({ metadata }: NodeCore, action: () => unknown): void {
  const register = metadata.register.bind(metadata);
  metadata.register = async (...parameters) => {
    metadata.register = register;
    await action();
    return register(...parameters);
  };
}

function logHead({ database }: NodeGroup): number {
  return database.statements.readLog(0, 1).head;
}

test.each([1, 2, 3])("node %d is refused beside a running old node, and changes nothing even with --accept-missing", async (nodeId) => {
  using group = new NodeGroup();
  await crashOld(group, 1);
  await group.store.delete([nodeMarkerKey("c", 1)]);
  const running = await startOld(group, 2);
  const head = logHead(group);
  const node = await openWithoutLock(group, nodeId, { acceptsMissing: true });

  expect(await resultOf(group, node.start(NO_ADDRESSES))).toMatchObject({ ...REFUSAL, details: { nodeId: 2 } });
  expect(logHead(group)).toBe(head);
  for (const id of [1, 3]) expect(await group.store.size(nodeMarkerKey("c", id))).toBeNull();
  expect(await bodies(running, "/2")).toEqual(["kept"]);
});

test.each([1, 4])("node %d fences all crashed old nodes after one timeout, and recovers them before it serves", async (nodeId) => {
  using group = new NodeGroup();
  await crashOld(group, 1, 2, 3);
  // The old nodes do not know the command that stores this token.
  const node = await openWithoutLock(group, nodeId, { bootstrapToken: generateToken("root", new SeededRandom(1)) });
  const startedAtMs = group.clock.nowMs();

  expect(await resultOf(group, node.start(NO_ADDRESSES))).toBe("started");
  const { view } = node.metadata;
  expect(Math.floor((view.registration(nameOf(node)).registeredAtMs - startedAtMs) / failoverTimeoutMs)).toBe(1);
  expect([view.commandVersion, view.tokenCount, [...view.unendedRegistrations()].length]).toEqual([COMMAND_VERSION, 1, 1]);
  for (const name of ["/1", "/2", "/3"]) expect(await bodies(node, name)).toEqual(["kept"]);
});

test("a lock proves the death of the node's own old run, so no time has to pass", async () => {
  using group = new NodeGroup();
  await crashOld(group, 1);
  const node = await group.start(1);
  expect([node.metadata.view.commandVersion, await bodies(node, "/1")]).toEqual([COMMAND_VERSION, ["kept"]]);
});

test("a lock proves nothing about another node", async () => {
  using group = new NodeGroup();
  await startOld(group, 2);
  expect(await resultOf(group, (await group.open(1)).start(NO_ADDRESSES))).toMatchObject(REFUSAL);
});

test.each([0, failoverTimeoutMs / 2])("two new nodes that start %d ms apart both serve", async (delayMs) => {
  using group = new NodeGroup();
  await crashOld(group, 1, 2, 3);
  const nodes = [await openWithoutLock(group, 1), await openWithoutLock(group, 2)];
  const first = nodes[0].start(NO_ADDRESSES);
  await group.clock.advance(delayMs);

  expect(await resultOf(group, Promise.all([first, nodes[1].start(NO_ADDRESSES)]))).toBe("started");
  await group.until("all are recovered", () => nodes.every(({ metadata }) => [...metadata.view.unendedRegistrations()].length === 2));
  for (const name of ["/1", "/2", "/3"]) expect(await bodies(nodes[ownerOf(nodes[0], name) - 1], name)).toEqual(["kept"]);
});

test("an old node that registers during the watch causes the refusal", async () => {
  using group = new NodeGroup();
  await crashOld(group, 1);
  const node = await openWithoutLock(group, 3);
  const starting = node.start(NO_ADDRESSES);
  await group.clock.advance(failoverTimeoutMs - 100);
  await startOld(group, 2);

  expect(await resultOf(group, starting)).toMatchObject({ ...REFUSAL, details: { nodeId: 2 } });
  expect(node.metadata.view.commandVersion).toBeLessThan(FLOOR_VERSION);
  expect(node.metadata.view.node(3)).toBeNull();
});

test("an old node that registers while the store is slow causes the refusal", async () => {
  using group = new NodeGroup();
  const oldStarted = Promise.withResolvers<void>();
  const createObject = group.store.create.bind(group.store);
  group.store.create = async (key, ...rest) => {
    if (key === nodeMarkerKey("c", 1)) await oldStarted.promise;
    return createObject(key, ...rest);
  };
  const node = await openWithoutLock(group, 1);
  const starting = node.start(NO_ADDRESSES);
  await group.clock.advance(100);
  await startOld(group, 2);
  oldStarted.resolve();

  expect(await resultOf(group, starting)).toMatchObject(REFUSAL);
  expect(node.metadata.view.commandVersion).toBeLessThan(FLOOR_VERSION);
});

test("an old node that wakes just before its fence causes the refusal, and no node is fenced", async () => {
  using group = new NodeGroup();
  const [, frozen] = await crashOld(group, 1, 2);
  const { statements } = group.database;
  const beat = (counter: number): void => {
    statements.heartbeat({ registration: nameOf(frozen), counter, appliedIndex: 0, recovering: null, load: "" });
    group.clock.schedule(1000, () => beat(counter + 1));
  };
  const head = logHead(group);
  const node = await openWithoutLock(group, 1);
  beforeRegistering(node, () => beat(100));

  expect(await resultOf(group, node.start(NO_ADDRESSES))).toMatchObject({ ...REFUSAL, details: { nodeId: 2 } });
  expect(logHead(group)).toBe(head);
  expect(statements.readHeartbeats().filter(({ isMarked }) => isMarked)).toEqual([]);
});

test("an old node that registers just ahead of the raise is awaited, fenced and recovered", async () => {
  using group = new NodeGroup();
  const node = await openWithoutLock(group, 1);
  const oldStarted = Promise.withResolvers<void>();
  beforeRegistering(node, () => oldStarted.promise);
  const starting = node.start(NO_ADDRESSES);
  await group.clock.advance(100);
  const late = await startOld(group, 2);
  oldStarted.resolve();
  await group.clock.advance(2000);
  expect([node.metadata.view.commandVersion, node.isReady]).toEqual([COMMAND_VERSION, false]);
  // A real one stops when it reads the row that it cannot decode.
  late.abandon();

  expect(await resultOf(group, starting)).toBe("started");
  expect(await bodies(node, "/2")).toEqual(["kept"]);
});

test("while the database rejects writes, silence fences no node", async () => {
  using group = new NodeGroup();
  await startOld(group, 1);
  const starting = (await openWithoutLock(group, 2)).start(NO_ADDRESSES);
  for (const sql of group.connections) sql.faultOf = (method) => (method === "heartbeat" || method === "checkWrites" ? "refuse" : null);
  await group.clock.advance(2 * failoverTimeoutMs);
  for (const sql of group.connections) sql.faultOf = () => null;
  expect(await resultOf(group, starting)).toMatchObject(REFUSAL);
});

test("a start that is refused for a hole in the old run's WAL does not raise the log", async () => {
  using group = new NodeGroup();
  const old = await startOld(group, 1);
  for (const body of ["a", "b", "c", "d"]) await append(old, "/1", body);
  old.abandon();
  const { objects } = await group.store.list("c/wal/", { after: null, limit: 100 });
  await group.store.delete([objects.at(-3).key]);

  const node = await group.open(1);
  expect(await resultOf(group, node.start(NO_ADDRESSES))).toMatchObject({ message: expect.stringContaining("missing") });
  expect(node.metadata.view.commandVersion).toBeLessThan(FLOOR_VERSION);
});

test("a start that is rejected for its --node-epoch does not raise the log", async () => {
  using group = new NodeGroup();
  await crashOld(group, 1);
  const node = await group.open(1, { nodeEpoch: 1 });
  expect(await resultOf(group, node.start(NO_ADDRESSES))).toMatchObject({ code: "settings" });
  expect(node.metadata.view.commandVersion).toBeLessThan(FLOOR_VERSION);
});
