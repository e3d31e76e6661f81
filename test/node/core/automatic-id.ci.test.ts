/** Identical nodes with automatic ids that start, stop and crash on one database and one store. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { ObjectWal } from "../../../src/engine/wal/stores/object.ts";
import { MemoryObjectStore } from "../../../src/io/storage/memory-object-store.ts";
import type { RegistrationEntry } from "../../../src/metadata/state/entries.ts";
import { describeNodes } from "../../../src/node/admin/service/nodes.ts";
import { NO_INCARNATION_LOCK } from "../../../src/node/backends/incarnation-lock.ts";
import { AUTOMATIC_NODE_ID_MAX, AUTOMATIC_NODE_ID_MIN as FIRST } from "../../../src/node/config/node-id.ts";
import { lowestFreeNodeId, NodeIdTakenError, retryWhileIdTaken } from "../../../src/node/core/automatic-id.ts";
import { NodeCore } from "../../../src/node/core/node-core.ts";
import type { NodeCoreSettings } from "../../../src/node/core/options.ts";
import { MemoryDatabase, MemorySqlStore } from "../../metadata/memory-sql-store.ts";
import { coreSettings, NO_ADDRESSES } from "../../support/core-settings.ts";
import { ManualClock, settled } from "../../support/manual-clock.ts";
import { SeededRandom } from "../../support/seeded-random.ts";
import { silentLog } from "../../support/silent-log.ts";
import { bodiesOf, record } from "../../support/test-node.ts";

/** Enough for the survivors to fence and recover several dead nodes. */
const FAILOVER_MS = 20_000;
const AUTOMATIC = { isNodeIdAutomatic: true };

class Cluster {
  readonly clock = new ManualClock();
  readonly store = new MemoryObjectStore(this.clock);
  readonly database = new MemoryDatabase(this.clock);
  readonly #connections = new Map<NodeCore, MemorySqlStore>();
  #seed = 1;

  /** Loads the metadata, which chooses the id, but does not register. */
  async open(changes: Partial<NodeCoreSettings> = AUTOMATIC): Promise<NodeCore> {
    const { clock, store } = this;
    const sql = new MemorySqlStore(this.database);
    const random = new SeededRandom(this.#seed++);
    const backends = { sql, store, wal: new ObjectWal(store, "c"), incarnationLock: NO_INCARNATION_LOCK };
    const core = await NodeCore.open({ clock, random, log: silentLog, ...backends, settings: coreSettings(changes) });
    this.#connections.set(core, sql);
    return core;
  }

  /** Starts the nodes at the same moment, as `pico serve` does. */
  startTogether(count: number, changes?: Partial<NodeCoreSettings>): Promise<NodeCore[]> {
    const start = () => {
      let core: NodeCore | null = null;
      const attempt = async () => {
        core = await this.open(changes);
        await core.start(NO_ADDRESSES);
        return core;
      };
      return retryWhileIdTaken(silentLog, attempt, () => core?.abandon());
    };
    return this.run(Promise.all(Array.from({ length: count }, start)));
  }

  async start(changes?: Partial<NodeCoreSettings>): Promise<NodeCore> {
    return at(await this.startTogether(1, changes), 0);
  }

  /** Lets two seconds pass, less than a failover timeout, and returns the result of `work`. */
  async run<Result>(work: Promise<Result>): Promise<Result> {
    work.catch(() => {});
    await this.clock.advance(2000);
    return settled(work);
  }

  kill(core: NodeCore): void {
    const sql = this.#connections.get(core);
    if (sql !== undefined) sql.faultOf = () => "hang";
    core.abandon();
  }

  async close(): Promise<void> {
    for (const core of this.#connections.keys()) core.abandon();
    await this.clock.advance(60_000);
  }
}

let cluster: Cluster;
beforeEach(() => {
  cluster = new Cluster();
});
afterEach(() => cluster.close());

function at(cores: readonly NodeCore[], index: number): NodeCore {
  const core = cores[index];
  if (core === undefined) throw new Error(`there is no node at index ${index}`);
  return core;
}

const idOf = (core: NodeCore) => core.metadata.registration?.nodeId ?? 0;
const idsOf = (cores: readonly NodeCore[]) => cores.map(idOf).sort((left, right) => left - right);
const idsFromFirst = (count: number) => Array.from({ length: count }, (_, index) => FIRST + index);
const listedIds = (core: NodeCore) => describeNodes(core.metadata, idOf(core)).nodes.map(({ nodeId }) => nodeId);
const fencedCount = (core: NodeCore) => [...core.metadata.view.registrations()].filter(({ fencedNumber }) => fencedNumber !== null).length;

/** Creates a stream whose only record is its name. The record stays in the WAL. */
async function write(core: NodeCore, name: string): Promise<void> {
  const settings = { contentType: "text/plain", ttlSeconds: null, expiresAtMs: null, isClosed: false, fork: null };
  await settled(core.streams.create({ ...settings, name, records: [record(name)] }));
}

/** Reads the stream on its owner, or on the first node if it has none. */
async function read(cores: readonly NodeCore[], name: string): Promise<string[]> {
  const { view } = at(cores, 0).metadata;
  const entry = view.streamByName(name);
  const ownerId = entry === null ? null : view.ownerOf(entry)?.owner.name.nodeId;
  const owner = cores.find((core) => idOf(core) === ownerId) ?? at(cores, 0);
  return bodiesOf(await settled(owner.streams.read({ name, from: "start", recordsMax: 0, bytesMax: 1_000_000 })));
}

test("replicas that start at the same moment get different ids, and none is fenced", async () => {
  const cores = await cluster.startTogether(6);
  await cluster.clock.advance(FAILOVER_MS);
  expect(idsOf(cores)).toEqual(idsFromFirst(6));
  expect(cores.filter((core) => !core.isReady)).toEqual([]);
  expect(fencedCount(at(cores, 0))).toBe(0);
});

test("replicas that race for the same reused ids do not fence each other", async () => {
  for (const core of await cluster.startTogether(3)) await cluster.run(core.stop());
  const cores = await cluster.startTogether(4);
  await cluster.clock.advance(FAILOVER_MS);
  expect(idsOf(cores)).toEqual(idsFromFirst(4));
  expect(cores.filter((core) => !core.isReady)).toEqual([]);
  expect(fencedCount(at(cores, 0))).toBe(0);
});

test("a node whose id was taken after it chose gives it up immediately, even if the holder is silent", async () => {
  const late = await cluster.open();
  const holder = await cluster.start();
  cluster.kill(holder);
  await expect(settled(late.start(NO_ADDRESSES))).rejects.toBeInstanceOf(NodeIdTakenError);
  expect(late.metadata.view.currentRegistration(FIRST)?.state).toBe("live");
});

test("the replacement of the only replica recovers its streams, and the dead node leaves the list", async () => {
  const first = await cluster.start();
  await write(first, "/s");
  cluster.kill(first);
  const second = await cluster.start();
  expect(listedIds(second)).toEqual([FIRST, FIRST + 1]);
  await cluster.clock.advance(FAILOVER_MS);
  expect(await read([second], "/s")).toEqual(["/s"]);
  expect(describeNodes(second.metadata, idOf(second))).toMatchObject({ nodes: [{ nodeId: FIRST + 1, local: true }], nodeCount: 1 });
});

test("killing and replacing all replicas repeatedly loses nothing and reuses the ids", async () => {
  let cores = await cluster.startTogether(3);
  const names: string[] = [];
  for (let round = 0; round < 4; round++) {
    for (const core of cores) {
      const name = `/s${names.length}`;
      await write(core, name);
      names.push(name);
    }
    for (const core of cores) cluster.kill(core);
    cores = await cluster.startTogether(3);
    await cluster.clock.advance(FAILOVER_MS);
    expect(listedIds(at(cores, 0))).toEqual(idsOf(cores));
  }
  for (const name of names) expect(await read(cores, name)).toEqual([name]);
  expect([...at(cores, 0).metadata.view.nodes()]).toHaveLength(6);
  expect(await cluster.store.size(`c/node/${FIRST + 5}`)).not.toBeNull();
  expect(await cluster.store.size(`c/node/${FIRST + 6}`)).toBeNull();
  expect((await new MemorySqlStore(cluster.database).readHeartbeats()).length).toBeLessThanOrEqual(6);
});

test("a rolling replacement needs one extra id, and scaling down leaves only running nodes listed", async () => {
  const cores = await cluster.startTogether(3);
  await write(at(cores, 0), "/s");
  for (let step = 0; step < 7; step++) {
    cores.push(await cluster.start());
    for (const old of cores.splice(0, 1)) await cluster.run(old.stop());
  }
  expect([...at(cores, 0).metadata.view.nodes()]).toHaveLength(4);
  for (const old of cores.splice(0, 2)) await cluster.run(old.stop());
  expect(listedIds(at(cores, 0))).toEqual(idsOf(cores));
  expect(await read(cores, "/s")).toEqual(["/s"]);
});

test("a node does not inherit the drain of the previous holder of its id", async () => {
  const drained = await cluster.start();
  await settled(drained.metadata.propose({ type: "resize", nodeId: FIRST, slots: 0 }).outcome);
  await cluster.run(drained.stop());
  const next = await cluster.start();
  expect(describeNodes(next.metadata, FIRST).nodes).toMatchObject([{ nodeId: FIRST, slots: 1 }]);
});

test("a stopped numbered node keeps its id and stays listed", async () => {
  await cluster.run((await cluster.start({ nodeId: 1 })).stop());
  const automatic = await cluster.start();
  expect(listedIds(automatic)).toEqual([1, FIRST]);
  expect(idsOf([await cluster.start({ nodeId: 1 }), await cluster.start({ nodeId: 2 })])).toEqual([1, 2]);
  expect(automatic.isReady).toBe(true);
});

test("the id of a fenced node is not free until it is recovered, and a full range is an error", () => {
  const fenced = (count: number) => ({
    unendedRegistrations: () =>
      idsFromFirst(count).map((nodeId) => ({ name: { nodeId, nodeEpoch: 1 }, state: "fenced" }) as RegistrationEntry),
  });
  expect(lowestFreeNodeId(fenced(2))).toBe(FIRST + 2);
  expect(() => lowestFreeNodeId(fenced(AUTOMATIC_NODE_ID_MAX - FIRST + 1))).toThrow("all automatic node ids");
});
