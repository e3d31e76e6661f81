import { expect, test } from "bun:test";
import { objectKey } from "../../../src/metadata/state/entries.ts";
import { failure } from "../../support/faulty-store.ts";
import { settled } from "../../support/manual-clock.ts";
import { create, entryOf, propose } from "../ownership/node-group.ts";
import { cleanedTo, contents, createCompacted, put, upload } from "../streams/cleaning/compacted-stream.ts";
import { erase, holdersOf, newGroup, reach, statusOf } from "./stored-bytes.ts";

async function startWith(group, ...uploads) {
  const node = await group.start(1);
  await create(node, "/s");
  for (const records of uploads) {
    await put(node, records, "/s");
    await upload(node);
  }
  return node;
}

function fork(node, name, sourceName, offset) {
  const settings = { contentType: null, ttlSeconds: null, expiresAtMs: null, isClosed: false, records: [] };
  return settled(node.streams.create({ name, ...settings, fork: { sourceName, offset, subOffset: 0 } }));
}

function liveKeys(node) {
  return [...node.metadata.view.objects()].filter(({ state }) => state === "live").map((entry) => objectKey("c", entry));
}

test("only the objects with the key are rewritten, later records stay, and the bytes leave the store and the WAL", async () => {
  using group = newGroup();
  const node = await startWith(group, "ann=secret-1 bob=b1", "bob=b2");
  const [, untouched] = liveKeys(node);
  await put(node, "bob=b3 ann=secret-2", "/s");
  expect(await contents(node, "/s")).toContain("secret-2");
  await erase(node, "/s", "ann");
  await put(node, "ann=later", "/s");

  await reach(group, node, "/s", "unreadable");
  expect(await contents(node, "/s")).toBe("1:bob=b1 2:bob=b2 3:bob=b3 5:ann=later");
  expect(liveKeys(node)).toContain(untouched);
  expect(await holdersOf(group, node, "secret")).not.toEqual([]);
  expect(node.eraser.stats).toEqual({ runningCount: 1, failingCount: 0 });

  await reach(group, node, "/s", "gone");
  expect(await holdersOf(group, node, "secret")).toEqual([]);
  expect(statusOf(node, "/s")).toMatchObject({ recordCount: 2, keyCount: 1, note: "" });
  expect(entryOf(node, "/s").erasureRequests.list).toMatchObject([{ target: null }]);
  expect(node.eraser.stats.runningCount).toBe(0);
});

test.each([
  ["data object", "/data/"],
  ["WAL segment", "/wal/"],
])("the records are not gone while the store refuses to delete a %s", async (_, part) => {
  using group = newGroup();
  const node = await group.start(1);
  group.store.refusal = (key) => (key.includes(part) ? "AccessDenied" : null);
  await create(node, "/s");
  await put(node, "ann=secret bob=b", "/s");
  await erase(node, "/s", "ann");
  await group.clock.advance(100_000);
  expect(statusOf(node, "/s")).toMatchObject({ milestone: "unreadable", isFailing: true, note: expect.stringContaining("is refused") });
  expect(node.eraser.stats.failingCount).toBe(1);

  group.store.refusal = () => null;
  await reach(group, node, "/s", "gone");
  expect(statusOf(node, "/s")).toMatchObject({ isFailing: false, note: "" });
  expect(await holdersOf(group, node, "secret")).toEqual([]);
});

test("during a backup the records become unreadable, and are gone only after it", async () => {
  using group = newGroup();
  const node = await startWith(group, "ann=secret bob=b");
  await propose(node, { type: "hold_removal", untilMs: group.clock.nowMs() + 3_600_000 });
  await erase(node, "/s", "ann");
  await group.clock.advance(80_000);
  expect(statusOf(node, "/s")).toMatchObject({ milestone: "unreadable", note: expect.stringContaining("backup") });
  await propose(node, { type: "hold_removal", untilMs: null });
  await reach(group, node, "/s", "gone");
  expect(await holdersOf(group, node, "secret")).toEqual([]);
});

test("a new lease holder continues the search where the last one got to", async () => {
  using group = newGroup();
  const first = await startWith(group, "bob=b1", "ann=secret-1", "ann=secret-2");
  const [searched, , blocked] = liveKeys(first);
  group.store.onRead = (key) => {
    if (key === blocked && statusOf(first, "/s")?.stage === "records") throw failure();
  };
  await erase(first, "/s", "ann");
  await group.until("the search fails", () => statusOf(first, "/s").isFailing);
  first.abandon();

  const readKeys = [];
  group.store.onRead = (key) => void readKeys.push(key);
  const second = await group.start(1);
  await reach(group, second, "/s", "unreadable");
  expect(readKeys).toContain(blocked);
  expect(readKeys).not.toContain(searched);
  expect(statusOf(second, "/s").recordCount).toBe(2);
  expect(await contents(second, "/s")).toBe("0:bob=b1");
});

test("records that a merge copies before the search reaches them are erased too", async () => {
  using group = newGroup();
  const node = await startWith(group, "ann=secret-1 bob=b", "ann=secret-2");
  const [, blocked] = liveKeys(node);
  // The search cannot read the object, but a merge can.
  let isSearching = false;
  const { merging } = node.maintenance;
  const runExclusively = merging.runExclusively.bind(merging);
  const fromEraser = (work) =>
    runExclusively(() => {
      isSearching = true;
      return work().finally(() => {
        isSearching = false;
      });
    });
  node.eraser.deps.merging = { runExclusively: fromEraser };
  group.store.onRead = (key) => {
    if (key === blocked && isSearching) throw failure();
  };
  await erase(node, "/s", "ann");
  await group.until("the search fails", () => statusOf(node, "/s").isFailing);
  for (let count = 0; count < 8; count++) {
    await put(node, "bob=b", "/s");
    await upload(node);
  }
  await reach(group, node, "/s", "gone");
  expect(await holdersOf(group, node, "secret")).toEqual([]);
});

test("the old values of a compacted key are erased, and compaction goes on afterwards", async () => {
  using group = newGroup();
  const node = await group.start(1);
  await createCompacted(node, { compactDirtyRatio: 0, compactMaxLagMs: 1000 });
  await put(node, `ann=secret-1 bob=${"b".repeat(50)}`);
  await cleanedTo(group, node, 2);
  await put(node, "ann=secret-2");
  await cleanedTo(group, node, 3);
  await erase(node, "/kv", "ann");
  await put(node, "bob=new");
  await reach(group, node, "/kv", "gone");
  expect(await holdersOf(group, node, "secret")).toEqual([]);
  expect(statusOf(node, "/kv").recordCount).toBe(1);
  await cleanedTo(group, node, 4);
  expect(await contents(node)).toBe("3:bob=new");
});

test("a fork loses its source's records, and the status names what it has not reached", async () => {
  using group = newGroup();
  const node = await startWith(group, "ann=secret bob=b");
  await fork(node, "/f", "/s", 2);
  await put(node, "ann=own", "/f");
  expect(await contents(node, "/f")).toContain("secret");
  const { unreached } = await erase(node, "/s", "ann");
  expect(unreached).toContainEqual(expect.stringContaining("erase each fork"));
  await reach(group, node, "/s", "unreadable");
  expect(await contents(node, "/f")).toBe("1:bob=b 2:ann=own");
  expect((await erase(node, "/f", "ann")).unreached).toContainEqual(expect.stringContaining("erase the source too"));
});

test("a fork's erasure reaches the records of its deleted source", async () => {
  using group = newGroup();
  const node = await startWith(group, "ann=secret-1 bob=b");
  await fork(node, "/f", "/s", 2);
  await put(node, "ann=secret-2", "/f");
  await settled(node.streams.delete("/s"));
  const { unreached } = await erase(node, "/f", "ann");
  expect(unreached.join()).not.toContain("fork");
  await reach(group, node, "/f", "unreadable");
  expect(await contents(node, "/f")).toBe("1:bob=b");
  await reach(group, node, "/f", "gone");
  expect(await holdersOf(group, node, "secret")).toEqual([]);
});

test("a stream or topic is not deleted until its erasure is gone", async () => {
  using group = newGroup();
  const node = await startWith(group, "ann=secret");
  await create(node, "/t");
  await put(node, "ann=secret", "/t");
  await erase(node, "/s", "ann");
  await erase(node, "/t", "ann");
  await propose(node, { type: "grow_topic", topicId: entryOf(node, "/t").streamId, fromCount: 1, added: [placementOn(node)] });
  await expect(settled(node.streams.delete("/s"))).rejects.toThrow("/s cannot be deleted until its erasure");
  await expect(settled(node.topics.delete("/t"))).rejects.toThrow("/t cannot be deleted until its erasure");
  await reach(group, node, "/s", "gone");
  await reach(group, node, "/t", "gone");
  expect(await holdersOf(group, node, "secret")).toEqual([]);
  await settled(node.streams.delete("/s"));
});

function placementOn(node) {
  return { streamId: node.ids.take(), owner: node.metadata.registration };
}

test("a stream whose TTL runs out expires only once its erasure is gone", async () => {
  using group = newGroup();
  const node = await group.start(1);
  await create(node, "/s", [], 5n);
  await put(node, "ann=secret", "/s");
  await erase(node, "/s", "ann");
  await group.clock.advance(30_000);
  expect(statusOf(node, "/s").milestone).toBe("unreadable");
  await reach(group, node, "/s", "gone");
  await group.clock.advance(5000);
  expect(statusOf(node, "/s").milestone).toBe("gone");
  await group.until("the stream expires", () => node.metadata.view.streamByName("/s") === null, 120_000);
  expect(await holdersOf(group, node, "secret")).toEqual([]);
});

test("an erasure waits for a node that has not uploaded, and reaches the records of one that has failed", async () => {
  using group = newGroup();
  const holder = await group.startReachable(1);
  await group.until("node 1 has the lease", () => holder.metadata.isLeaseHeld);
  const owner = await group.startReachable(2);
  await create(owner, "/s");
  await put(owner, "ann=secret bob=b", "/s");
  group.store.onCreate = (key) => {
    if (key.includes("/data/")) throw failure();
  };
  await erase(owner, "/s", "ann");
  await group.clock.advance(3000);
  expect(statusOf(holder, "/s")).toMatchObject({ stage: "records", note: "waiting for node 2 to upload its latest records" });
  owner.abandon();
  group.store.onCreate = () => {};
  await reach(group, holder, "/s", "gone");
  expect(await contents(holder, "/s")).toBe("1:bob=b");
  expect(await holdersOf(group, holder, "secret")).toEqual([]);
});

test("a missing object keeps the erasure failing, and the stream can then be deleted without harm to its fork", async () => {
  using group = newGroup();
  const node = await startWith(group, "ann=secret-1 bob=b", "ann=secret-2", "bob=b");
  await fork(node, "/f", "/s", 2);
  await group.store.inner.delete([liveKeys(node)[1]]);
  await erase(node, "/s", "ann");
  await group.clock.advance(10_000);
  expect(statusOf(node, "/s")).toMatchObject({ milestone: "started", isFailing: true, note: expect.stringContaining("missing") });

  await settled(node.streams.delete("/s"));
  await expect(settled(node.erasures.status("/s"))).rejects.toMatchObject({ code: "not_found" });
  expect(node.eraser.stats.runningCount).toBe(0);
  expect(entryOf(node, "/f").erased.isRunning).toBe(false);
  expect(await contents(node, "/f")).toBe("1:bob=b");
});

test("another stream's missing object does not hold up the erasure of a compacted one", async () => {
  using group = newGroup();
  const node = await startWith(group, "bob=b");
  await group.store.inner.delete(liveKeys(node));
  await createCompacted(node);
  await put(node, "ann=secret");
  expect((await erase(node, "/kv", "ann")).unreached).toContainEqual(expect.stringContaining("tombstone"));
  await reach(group, node, "/kv", "unreadable");
  expect(await contents(node)).toBe("");
});

test("a fork's status still names the shared records if its source is deleted after the request", async () => {
  using group = newGroup();
  const node = await startWith(group, "ann=secret");
  await fork(node, "/f", "/s", 1);
  await erase(node, "/f", "ann");
  await settled(node.streams.delete("/s"));
  await reach(group, node, "/f", "unreadable");
  expect(statusOf(node, "/f").unreached).toContainEqual(expect.stringContaining("this fork again"));
});

test("the records that other forks share with a deleted source are erased only by a caller that may erase those forks", async () => {
  using group = newGroup();
  const node = await startWith(group, "ann=secret");
  await fork(node, "/a", "/s", 1);
  await fork(node, "/b", "/s", 1);
  await settled(node.streams.delete("/s"));
  const starting = node.erasures.start("/a", [Buffer.from("ann")], (name) => name !== "/b");
  await expect(settled(starting)).rejects.toMatchObject({ code: "permission_denied" });
  await erase(node, "/a", "ann");
  await reach(group, node, "/a", "unreadable");
  expect(await contents(node, "/b")).toBe("");
});

test("an erasure of a queue's source also removes the bytes of its private jobs, and spares the others and later ones", async () => {
  using group = newGroup();
  const node = await group.start(1);
  await settled(node.queues.create("s", {}));
  const send = (key, body) => settled(node.queues.sendPrivate("s", { key: Buffer.from(key), headers: [], body: Buffer.from(body) }));
  // This job keeps the queue from trimming the next.
  await send("bob", "other");
  await send("ann", "secret");
  await upload(node);
  await erase(node, "/s", "ann");
  await group.clock.advance(5);
  await send("ann", "later");

  await reach(group, node, "/s", "gone");
  expect(await holdersOf(group, node, "secret")).toEqual([]);
  const { messages } = await settled(node.queues.receive("s", { max: 10, waitMs: 0, leaseMs: null }, new AbortController().signal));
  expect(messages.map(({ record }) => Buffer.from(record.body).toString())).toEqual(["other", "later"]);
});
