/** A store belongs to one database from the first start on, before anything is uploaded. */
import { expect, spyOn, test } from "bun:test";
import { listMarkers } from "../../../src/engine/gc/markers.ts";
import { ObjectWal } from "../../../src/engine/wal/stores/object.ts";
import { MemoryObjectStore } from "../../../src/io/storage/memory-object-store.ts";
import { deleteAll, listAll, type ObjectStore } from "../../../src/io/storage/object-store.ts";
import { messageOf, PicoError } from "../../../src/lib/errors.ts";
import type { NodeCoreSettings } from "../../../src/node/core/options.ts";
import { bodies, create, NodeGroup } from "../../services/ownership/node-group.ts";
import { NO_ADDRESSES } from "../../support/core-settings.ts";
import { settled } from "../../support/manual-clock.ts";

/** A database with a WAL of its own, as with `--wal meta`. */
class Cluster extends NodeGroup {
  readonly #wal = new ObjectWal(new MemoryObjectStore(this.clock), "c");

  override open(nodeId: number, changes: Partial<NodeCoreSettings> = {}) {
    return super.open(nodeId, changes, this.#wal);
  }
}

/** The seed of a group's first node decides the identity of its database. */
async function otherCluster(store: ObjectStore): Promise<Cluster> {
  const cluster = new Cluster(() => store);
  (await cluster.open(99)).abandon();
  return cluster;
}

async function deleteBelow(store: ObjectStore, prefix: string): Promise<void> {
  await deleteAll(store, await Array.fromAsync(listAll(store, prefix), ({ key }) => key));
}

test.each([1, 2])("node %d of another database is refused before the first upload, even with --accept-missing", async (nodeId) => {
  using right = new Cluster();
  await right.start(1);
  using wrong = await otherCluster(right.store);
  for (const acceptsMissing of [false, true]) {
    await expect(wrong.start(nodeId, { acceptsMissing })).rejects.toThrow(/Correct --meta-url.+abandoned without data.+c\/marker\//);
  }
  expect((await right.start(2)).isReady).toBe(true);
});

test("of two databases whose first nodes start at the same time, one gets the store", async () => {
  using first = new Cluster();
  using second = await otherCluster(first.store);
  const nodes = [await first.open(1), await second.open(2)];
  const results = await settled(Promise.allSettled(nodes.map((node) => node.start(NO_ADDRESSES))));
  expect(results.map(({ status }) => status).sort()).toEqual(["fulfilled", "rejected"]);
});

test("the first nodes of one database can start at the same time", async () => {
  using cluster = new Cluster();
  const nodes = [await cluster.open(1), await cluster.open(2), await cluster.open(3)];
  await settled(Promise.all(nodes.map((node) => node.start(NO_ADDRESSES))));
  expect(nodes.map(({ isReady }) => isReady)).toEqual([true, true, true]);
});

test("a first start that ends before it registers does not block the next", async () => {
  using cluster = new Cluster();
  const crashing = await cluster.open(1);
  crashing.metadata.register = () => Promise.reject(new Error("crash"));
  await expect(settled(crashing.start(NO_ADDRESSES))).rejects.toThrow("crash");
  crashing.abandon();
  expect((await cluster.start(2)).isReady).toBe(true);
});

test("a node restarts on a full store that an earlier release left without a marker", async () => {
  using cluster = new Cluster();
  await settled((await cluster.start(1)).stop());
  await deleteBelow(cluster.store, "c/marker/");
  spyOn(cluster.store, "create").mockRejectedValue(new PicoError("storage_full", "the store is full"));
  expect((await cluster.start(1)).isReady).toBe(true);
});

test("the refusal on a store in which another database has uploaded names a remedy that works", async () => {
  using right = new Cluster();
  const before = await right.start(1);
  await create(before, "/s", ["right"]);
  before.abandon();
  // Earlier releases let the second database in.
  await deleteBelow(right.store, "c/marker/");
  using wrong = await otherCluster(right.store);
  const intruder = await wrong.start(2);
  await create(intruder, "/s", ["wrong"]);
  await settled(intruder.stop());
  expect(await listMarkers(right.store, "c")).not.toContain(0);

  const refusal = await right.start(1, { acceptsMissing: true }).catch(messageOf);
  expect(refusal).toContain("delete everything below c/marker/");
  await deleteBelow(right.store, "c/marker/");
  const after = await right.open(1);
  void after.start(NO_ADDRESSES);
  await right.until("it serves", () => after.isReady);
  expect(await bodies(after, "/s")).toEqual(["right"]);
  await expect(wrong.start(2)).rejects.toThrow("belongs to database");
});
