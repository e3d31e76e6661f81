import { expect, spyOn, test } from "bun:test";
import { ObjectWal } from "../../../src/engine/wal/stores/object.ts";
import { MemoryObjectStore } from "../../../src/io/storage/memory-object-store.ts";
import { listAll, type ObjectStore } from "../../../src/io/storage/object-store.ts";
import { PicoError } from "../../../src/lib/errors.ts";
import { NO_INCARNATION_LOCK } from "../../../src/node/backends/incarnation-lock.ts";
import type { NodeCoreSettings } from "../../../src/node/core/options.ts";
import { append, bodies, create, NodeGroup } from "../../services/ownership/node-group.ts";
import { NO_ADDRESSES } from "../../support/core-settings.ts";
import { settled } from "../../support/manual-clock.ts";

interface Stores {
  /** @default the group's store */
  readonly store?: ObjectStore;
  /** @default the store */
  readonly walBucket?: ObjectStore;
}

/** All in-memory stores have the same name, just as `127.0.0.1` does on every host. */
function anotherStore({ clock }: NodeGroup): ObjectStore {
  return new MemoryObjectStore(clock);
}

function open(group: NodeGroup, nodeId: number, overrides: Stores, changes: Partial<NodeCoreSettings> = {}) {
  const { store = group.store, walBucket = store } = overrides;
  return group.open(nodeId, changes, new ObjectWal(walBucket, "c"), store);
}

async function start(group: NodeGroup, nodeId: number, overrides: Stores, changes: Partial<NodeCoreSettings> = {}) {
  const node = await open(group, nodeId, overrides, changes);
  await settled(node.start(NO_ADDRESSES));
  return node;
}

async function keysOf(store: ObjectStore): Promise<string[]> {
  return (await Array.fromAsync(listAll(store, ""))).map(({ key }) => key);
}

function rejection(flag: string, key: string) {
  return { code: "settings", details: { flag }, message: expect.stringContaining(key) };
}

test("a node with a separate store is rejected even before any upload, and changes nothing", async () => {
  using group = new NodeGroup();
  const first = await group.start(1);
  const store = anotherStore(group);
  await expect(start(group, 2, { store })).rejects.toMatchObject(rejection("--storage", "c/node/1"));
  await settled(first.metadata.catchUp());
  expect(first.metadata.view.node(2)).toBeNull();
  expect(await keysOf(store)).toEqual([]);
  expect((await group.start(2)).isReady).toBe(true);
});

test("a node whose WAL bucket has the same name but is a different bucket is rejected and takes nothing over", async () => {
  using group = new NodeGroup();
  const walBucket = anotherStore(group);
  const owner = await start(group, 1, { walBucket });
  await create(owner, "/s");
  await append(owner, "/s", "one");
  owner.abandon();
  await expect(start(group, 2, { walBucket: anotherStore(group) })).rejects.toMatchObject(rejection("--wal", "c/node/1"));
  const successor = await start(group, 2, { walBucket });
  await group.clock.advance(15_000);
  expect(await bodies(successor, "/s")).toEqual(["one"]);
});

test("WAL buckets with different names need not be shared", async () => {
  using group = new NodeGroup();
  await start(group, 1, { walBucket: Object.assign(anotherStore(group), { description: "s3://one" }) });
  expect((await start(group, 2, { walBucket: Object.assign(anotherStore(group), { description: "s3://two" }) })).isReady).toBe(true);
});

test("if two nodes start concurrently on different stores, the later one is rejected and blocks no other node", async () => {
  using group = new NodeGroup();
  const store = anotherStore(group);
  const late = await open(group, 2, { store });
  const markerWrite = Promise.withResolvers<"created">();
  const creates = spyOn(store, "create").mockReturnValueOnce(markerWrite.promise);
  const starting = late.start(NO_ADDRESSES);
  await group.until("it has checked for peers and found none", () => creates.mock.calls.length > 0);
  await group.start(1);
  markerWrite.resolve("created");
  await expect(settled(starting)).rejects.toMatchObject(rejection("--storage", "c/node/1"));
  expect((await group.start(3)).isReady).toBe(true);
});

test("a process rejected as a duplicate writes no marker under the running node's id", async () => {
  using group = new NodeGroup();
  await group.start(1);
  const store = anotherStore(group);
  const duplicate = await group.open(1, {}, new ObjectWal(store, "c"), store, NO_INCARNATION_LOCK);
  const starting = duplicate.start(NO_ADDRESSES).catch((error) => error);
  await group.clock.advance(10_000);
  expect(await starting).toMatchObject({ code: "locked" });
  await expect(start(group, 2, { store })).rejects.toMatchObject(rejection("--storage", "c/node/1"));
});

test("the shared-store check ignores ended nodes", async () => {
  using group = new NodeGroup();
  await settled((await start(group, 1, { walBucket: anotherStore(group) })).stop());
  expect((await start(group, 2, { walBucket: anotherStore(group) })).isReady).toBe(true);
});

test("--accept-missing is needed once for a copied store that lacks a dead node's marker", async () => {
  using group = new NodeGroup();
  (await group.start(1)).abandon();
  await group.store.delete(["c/node/1"]);
  await expect(group.start(2)).rejects.toMatchObject(rejection("--storage", "c/node/1"));
  const accepting = await group.open(2, { acceptsMissing: true });
  void accepting.start(NO_ADDRESSES);
  await group.until("it serves", () => accepting.isReady);
  expect((await group.start(3)).isReady).toBe(true);
});

test("--accept-missing does not override a peer that is running on another store", async () => {
  using group = new NodeGroup();
  await group.start(1);
  const store = anotherStore(group);
  const node = await open(group, 2, { store }, { acceptsMissing: true });
  const starting = node.start(NO_ADDRESSES).catch((error) => error);
  await group.clock.advance(10_000);
  expect(await starting).toMatchObject(rejection("--storage", "c/node/1"));
  expect(await keysOf(store)).toEqual([]);
});

test("an unresponsive store is retried and not mistaken for a different one", async () => {
  using group = new NodeGroup();
  await group.start(1);
  const node = await group.open(2);
  spyOn(group.store, "size").mockRejectedValueOnce(new PicoError("storage_failed", "the store is unreachable"));
  void node.start(NO_ADDRESSES);
  await group.until("it serves", () => node.isReady);
});

test("a restart does not rewrite the node marker", async () => {
  using group = new NodeGroup();
  await settled((await group.start(1)).stop());
  const creates = spyOn(group.store, "create");
  await group.start(1);
  expect(creates.mock.calls.map(([key]) => key)).not.toContain("c/node/1");
});
