import { expect, spyOn, test } from "bun:test";
import { UNPROVEN_LIFE } from "../../src/backends/incarnation-lock.ts";
import type { NodeCoreSettings } from "../../src/core/options.ts";
import { ObjectWal } from "../../src/engine/wal/stores/object.ts";
import { PicoError } from "../../src/lib/errors.ts";
import { MemoryObjectStore } from "../../src/storage/memory-object-store.ts";
import { listAll, type ObjectStore } from "../../src/storage/object-store.ts";
import { append, bodies, create, NodeGroup } from "../ownership/node-group.ts";
import { NO_ADDRESSES } from "../support/core-settings.ts";
import { settled } from "../support/manual-clock.ts";

interface Places {
  /** @default that of the group */
  readonly store?: ObjectStore;
  /** @default the store */
  readonly walBucket?: ObjectStore;
}

/** All stores in memory have one name, as `127.0.0.1` has on every host. */
function anotherStore({ clock }: NodeGroup): ObjectStore {
  return new MemoryObjectStore(clock);
}

function open(group: NodeGroup, nodeId: number, places: Places, changes: Partial<NodeCoreSettings> = {}) {
  const { store = group.store, walBucket = store } = places;
  return group.open(nodeId, changes, new ObjectWal(walBucket, "c"), store);
}

async function start(group: NodeGroup, nodeId: number, places: Places, changes: Partial<NodeCoreSettings> = {}) {
  const node = await open(group, nodeId, places, changes);
  await settled(node.start(NO_ADDRESSES));
  return node;
}

async function keysOf(store: ObjectStore): Promise<string[]> {
  return (await Array.fromAsync(listAll(store, ""))).map(({ key }) => key);
}

function refusal(flag: string, key: string) {
  return { code: "settings", facts: { flag }, message: expect.stringContaining(key) };
}

test("a node with a store of its own is refused before anything was uploaded, and changes nothing", async () => {
  using group = new NodeGroup();
  const first = await group.start(1);
  const store = anotherStore(group);
  await expect(start(group, 2, { store })).rejects.toMatchObject(refusal("--storage", "c/node/1"));
  await settled(first.metadata.catchUp());
  expect(first.metadata.view.node(2)).toBeNull();
  expect(await keysOf(store)).toEqual([]);
  expect((await group.start(2)).isReady).toBe(true);
});

test("a node that finds another bucket under the name of the WAL is refused, and takes over nothing that it never saw", async () => {
  using group = new NodeGroup();
  const walBucket = anotherStore(group);
  const owner = await start(group, 1, { walBucket });
  await create(owner, "/s");
  await append(owner, "/s", "one");
  owner.abandon();
  await expect(start(group, 2, { walBucket: anotherStore(group) })).rejects.toMatchObject(refusal("--wal", "c/node/1"));
  const heir = await start(group, 2, { walBucket });
  await group.clock.advance(15_000);
  expect(await bodies(heir, "/s")).toEqual(["one"]);
});

test("WALs under different names need not be one", async () => {
  using group = new NodeGroup();
  await start(group, 1, { walBucket: Object.assign(anotherStore(group), { description: "s3://one" }) });
  expect((await start(group, 2, { walBucket: Object.assign(anotherStore(group), { description: "s3://two" }) })).isReady).toBe(true);
});

test("of two nodes that start at once on different stores the later to register is refused, and keeps nobody out", async () => {
  using group = new NodeGroup();
  const store = anotherStore(group);
  const late = await open(group, 2, { store });
  const signing = Promise.withResolvers<"created">();
  const creates = spyOn(store, "create").mockReturnValueOnce(signing.promise);
  const starting = late.start(NO_ADDRESSES);
  await group.until("it has looked for others and found none", () => creates.mock.calls.length > 0);
  await group.start(1);
  signing.resolve("created");
  await expect(settled(starting)).rejects.toMatchObject(refusal("--storage", "c/node/1"));
  expect((await group.start(3)).isReady).toBe(true);
});

test("a process that is refused as a twin vouches for no store under the id of the living", async () => {
  using group = new NodeGroup();
  await group.start(1);
  const store = anotherStore(group);
  const twin = await group.open(1, {}, new ObjectWal(store, "c"), store, UNPROVEN_LIFE);
  const starting = twin.start(NO_ADDRESSES).catch((error) => error);
  await group.clock.advance(10_000);
  expect(await starting).toMatchObject({ code: "locked" });
  await expect(start(group, 2, { store })).rejects.toMatchObject(refusal("--storage", "c/node/1"));
});

test("a node that has ended binds nobody to its store", async () => {
  using group = new NodeGroup();
  await settled((await start(group, 1, { walBucket: anotherStore(group) })).stop());
  expect((await start(group, 2, { walBucket: anotherStore(group) })).isReady).toBe(true);
});

test("--accept-missing is needed once for a copy that lacks the entry of a dead node", async () => {
  using group = new NodeGroup();
  (await group.start(1)).abandon();
  await group.store.delete(["c/node/1"]);
  await expect(group.start(2)).rejects.toMatchObject(refusal("--storage", "c/node/1"));
  const accepting = await group.open(2, { acceptsMissing: true });
  void accepting.start(NO_ADDRESSES);
  await group.until("it serves", () => accepting.isReady);
  expect((await group.start(3)).isReady).toBe(true);
});

test("--accept-missing joins no node that runs on another store", async () => {
  using group = new NodeGroup();
  await group.start(1);
  const store = anotherStore(group);
  const node = await open(group, 2, { store }, { acceptsMissing: true });
  const starting = node.start(NO_ADDRESSES).catch((error) => error);
  await group.clock.advance(10_000);
  expect(await starting).toMatchObject(refusal("--storage", "c/node/1"));
  expect(await keysOf(store)).toEqual([]);
});

test("a store that does not answer is asked again, and is not taken for another one", async () => {
  using group = new NodeGroup();
  await group.start(1);
  const node = await group.open(2);
  spyOn(group.store, "size").mockRejectedValueOnce(new PicoError("storage_failed", "no way to the store"));
  void node.start(NO_ADDRESSES);
  await group.until("it serves", () => node.isReady);
});

test("a restart writes no entry again", async () => {
  using group = new NodeGroup();
  await settled((await group.start(1)).stop());
  const creates = spyOn(group.store, "create");
  await group.start(1);
  expect(creates.mock.calls.map(([key]) => key)).not.toContain("c/node/1");
});
