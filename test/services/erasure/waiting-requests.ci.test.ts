/** Requests that arrive during an erasure. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { UNFINISHED_REQUESTS_MAX } from "../../../src/metadata/apply/erasure-requests.ts";
import { COMMAND_VERSION } from "../../../src/metadata/commands/features.ts";
import { FLOOR_VERSION } from "../../../src/metadata/commands/floor.ts";
import { settled } from "../../support/manual-clock.ts";
import { startCore } from "../../support/memory-core.ts";
import { registerAsVersion } from "../../support/older-version.ts";
import { create, entryOf } from "../ownership/node-group.ts";
import { contents, put, upload } from "../streams/cleaning/compacted-stream.ts";
import { erase, holdersOf, newGroup, reach, reachWith, statusOf } from "./stored-bytes.ts";

setDefaultTimeout(120_000);

async function startWith(group, records) {
  const node = await group.start(1);
  await create(node, "/s");
  await put(node, records, "/s");
  await upload(node);
  return node;
}

test("200 single requests are gone about as soon as one, each with its own count", async () => {
  using group = newGroup();
  const keys = Array.from({ length: 200 }, (_, at) => `c${at}`);
  const node = await startWith(group, [...keys.map((key) => `${key}=secret`), "c7=secret", "bob=b"].join(" "));
  const startMs = group.clock.monotonicMs();
  const requests = [];
  for (const key of keys) requests.push(await erase(node, "/s", key));
  await reach(group, node, "/s", "gone");

  expect(group.clock.monotonicMs() - startMs).toBeLessThan(100_000);
  const counts = requests.map(({ requestId }) => statusOf(node, "/s", requestId).recordCount);
  expect(counts).toEqual(keys.map((key) => (key === "c7" ? 2 : 1)));
  expect(statusOf(node, "/s")).toMatchObject({ keyCount: 200, recordCount: 201 });
  expect([await contents(node, "/s"), await holdersOf(group, node, "secret")]).toEqual(["201:bob=b", []]);
});

test("each of the requests that are served together covers only the records before it", async () => {
  using group = newGroup();
  const node = await startWith(group, "ann=1 bob=1 eve=1");
  await node.eraser.loop.stop();
  await erase(node, "/s", "eve");
  await erase(node, "/s", "ann");
  await put(node, "ann=2 bob=2", "/s");
  await erase(node, "/s", "bob");
  await put(node, "ann=3 bob=3", "/s");
  node.abandon();

  const next = await group.start(1);
  await reach(group, next, "/s", "unreadable");
  expect(await contents(next, "/s")).toBe("3:ann=2 5:ann=3 6:bob=3");
  const [, second, third] = entryOf(next, "/s").erasureRequests.list;
  expect(second.erasureId).toBe(third.erasureId);
});

test("a request does not wait until the previous one is gone, nor holds that one up", async () => {
  using group = newGroup();
  const node = await startWith(group, "ann=secret bob=private");
  const first = await erase(node, "/s", "ann");
  await group.clock.advance(40_000);
  const second = await erase(node, "/s", "bob");
  await reachWith(group, node, "/s", second, "unreadable");
  expect(statusOf(node, "/s", first.requestId).milestone).toBe("unreadable");

  await reachWith(group, node, "/s", first, "gone");
  expect(await holdersOf(group, node, "secret")).toEqual([]);
  expect(statusOf(node, "/s", second.requestId).milestone).toBe("unreadable");
});

test("a client that names no request sees one id, and no gone, until all that overlap are gone", async () => {
  using group = newGroup();
  const node = await startWith(group, "ann=secret bob=secret eve=e");
  const first = await erase(node, "/s", "ann");
  await group.clock.advance(40_000);
  const shown = { id: first.id, startedAtMs: first.startedAtMs };
  expect(await erase(node, "/s", "bob")).toMatchObject({ ...shown, milestone: "started" });
  await reachWith(group, node, "/s", first, "gone");
  expect(statusOf(node, "/s")).toMatchObject({ ...shown, milestone: "unreadable" });

  await reach(group, node, "/s", "gone");
  expect(await holdersOf(group, node, "secret")).toEqual([]);
  const later = await erase(node, "/s", "eve");
  expect(later.id).toBeGreaterThan(first.id);
  expect(statusOf(node, "/s")).toMatchObject({ id: later.id, keyCount: 1 });
});

test("an old request is removed by a later one, and still shows as gone", async () => {
  using group = newGroup();
  const node = await startWith(group, "ann=a");
  const first = await erase(node, "/s", "ann");
  await reach(group, node, "/s", "gone");
  group.clock.stepWall(2 * 3_600_000);
  await group.clock.advance(5000);
  await erase(node, "/s", "bob");
  expect(entryOf(node, "/s").erasureRequests.list).toHaveLength(1);
  expect(statusOf(node, "/s", first.requestId)).toMatchObject({ milestone: "gone", keyCount: 0 });
});

test("a request beyond the limit is refused as one during an erasure of 0.11.0 is", async () => {
  using group = newGroup();
  const node = await startWith(group, "ann=a");
  await node.eraser.loop.stop();
  const { id } = await erase(node, "/s", "ann");
  const target = { salt: "00", digests: ["00"], ends: [] };
  const command = { type: "request_erasure", scopeId: entryOf(node, "/s").streamId, keyCount: 1, target, holderIds: [] };
  await settled(Promise.all(Array.from({ length: UNFINISHED_REQUESTS_MAX - 1 }, () => node.metadata.propose(command).outcome)));
  await expect(erase(node, "/s", "bob")).rejects.toMatchObject({
    code: "conflict",
    details: { erasureId: id, subcode: "erasure_running" },
  });
});

test("a fork's request waits while its source's erasure rewrites their records", async () => {
  using group = newGroup();
  const node = await startWith(group, "ann=secret bob=b");
  const settings = { contentType: null, ttlSeconds: null, expiresAtMs: null, isClosed: false, records: [] };
  await settled(node.streams.create({ name: "/f", ...settings, fork: { sourceName: "/s", offset: 2, subOffset: 0 } }));
  await put(node, "eve=secret", "/f");
  await node.eraser.loop.stop();
  await erase(node, "/s", "ann");
  expect(await erase(node, "/f", "eve")).toMatchObject({ milestone: "started", note: "waiting for an earlier erasure" });
  await expect(settled(node.streams.delete("/f"))).rejects.toThrow("cannot be deleted until its erasure");
  node.abandon();

  const next = await group.start(1);
  await reach(group, next, "/f", "unreadable");
  expect(await contents(next, "/f")).toBe("1:bob=b");
});

test("an erasure from before the upgrade refuses a second one, and is joined by one after it", async () => {
  using group = newGroup();
  const older = await group.open(1);
  registerAsVersion(older.metadata, FLOOR_VERSION);
  await startCore(group.clock, older);
  await create(older, "/s");
  await put(older, "ann=secret bob=secret eve=e", "/s");
  await older.eraser.loop.stop();
  const first = await erase(older, "/s", "ann");
  expect(first.requestId).toBeUndefined();
  await expect(erase(older, "/s", "bob")).rejects.toMatchObject({ code: "conflict", details: { erasureId: first.id } });
  older.abandon();

  const node = await group.start(1);
  await group.until("the log is raised", () => node.metadata.view.commandVersion === COMMAND_VERSION);
  expect(await erase(node, "/s", "bob")).toMatchObject({ id: first.id, startedAtMs: first.startedAtMs, requestId: 1 });
  await reach(group, node, "/s", "gone");
  expect([await contents(node, "/s"), await holdersOf(group, node, "secret")]).toEqual(["2:eve=e", []]);
});
