import { describe, expect, test } from "bun:test";
import { MIB } from "../../../../src/lib/units.ts";
import type { NodeCore } from "../../../../src/node/core/node-core.ts";
import { SMALL_PASS_INTERVAL_MS } from "../../../../src/services/streams/cleaning/check.ts";
import { FaultyStore, failure as storeFailure } from "../../../support/faulty-store.ts";
import { settled } from "../../../support/manual-clock.ts";
import { append, create, entryOf, NodeGroup, ownerOf, propose, startTransfer } from "../../ownership/node-group.ts";
import { cleanedTo, contents, createCompacted, keyed, NAME, put, setOptions, textOf, upload } from "./compacted-stream.ts";

const failure = (promise: Promise<unknown>) => promise.catch((error: unknown) => error);
const liveBytes = ({ metadata }: NodeCore) =>
  [...metadata.view.objects()].reduce((sum, { state, summary }) => sum + (state === "live" ? (summary?.sizeBytes ?? 0) : 0), 0);

describe("a pass", () => {
  test("keeps the latest record of each key at its offset, and later passes build on it", async () => {
    using group = new NodeGroup();
    const node = await group.start(1);
    await createCompacted(node);
    await put(node, "a=1 b=1 a=2 c=1 b=2");
    expect(await contents(node)).toBe("0:a=1 1:b=1 2:a=2 3:c=1 4:b=2");
    await cleanedTo(group, node, 5);
    expect(await contents(node)).toBe("2:a=2 3:c=1 4:b=2");
    await put(node, "c=2 d=1 d=2 d=3 d=4 d=5 d=6 d=7 d=8 d=9 d=0 d=a d=b d=c");
    await cleanedTo(group, node, 19);
    await put(node, "a=3");
    expect(await contents(node)).toBe("2:a=2 4:b=2 5:c=2 18:d=c 19:a=3");
    expect(node.cleaner.stats).toMatchObject({ streamCount: 1, passCount: 2, removedRecords: 15, failingCount: 0 });
  });

  test("stops where the key map is full, and the next ones continue", async () => {
    using group = new NodeGroup();
    const node = await group.start(1, { cleaning: { keysMax: 2 } });
    await createCompacted(node, { compactMaxLagMs: 1 });
    await put(node, "a=1 b=1 a=2 c=1 a= d=1 b=2");
    await cleanedTo(group, node, 7);
    expect([await contents(node), node.cleaner.stats.passCount]).toEqual(["3:c=1 4:a= 5:d=1 6:b=2", 3]);
  });

  test("takes turns among streams that are always due and do not fit into one round", async () => {
    using group = new NodeGroup();
    const node = await group.start(1, { cleaning: { roundBytesMax: 1 } });
    const names = [NAME, "/other"];
    for (const name of names) await createCompacted(node, { compactMaxLagMs: 1 }, name);
    for (let round = 0; round < 8; round++) {
      for (const name of names) await put(node, "a=1", name);
      await upload(node);
      const { passCount } = node.cleaner.stats;
      await group.until("one more pass has ended", () => node.cleaner.stats.passCount > passCount);
    }
    for (const name of names) expect(entryOf(node, name).base?.endOffset).toBeGreaterThan(5);
  });

  test("writes the bases of small streams and partitions into one object", async () => {
    using group = new NodeGroup();
    const node = await group.start(1);
    const request = { name: "/t", contentType: "text/plain", retention: undefined, options: { compact: true } };
    await settled(node.topics.create({ ...request, shape: { partitions: 2 } }));
    await createCompacted(node);
    const names = [NAME, "partition 0 of /t", "partition 1 of /t"];
    for (const name of names) await put(node, "a=1 a=2", name);
    await cleanedTo(group, node, 2);
    for (const name of names) expect(await contents(node, name)).toBe("1:a=2");
    expect([...node.metadata.view.objects()]).toHaveLength(2);
    expect((await settled(node.engine.findObjects(entryOf(node, NAME).streamId, 10))).objects).toHaveLength(2);
  });

  test("frees the space of superseded records, of replaced bases and of a deleted stream's base", async () => {
    using group = new NodeGroup();
    const node = await group.start(1);
    await createCompacted(node);
    const valueBytes = 32 * 1024;
    for (let round = 1; round <= 2; round++) {
      const body = () => crypto.getRandomValues(new Uint8Array(valueBytes));
      await append(node, NAME, "", { records: Array.from({ length: 96 }, (_, at) => ({ ...keyed(`k${at % 4}`), body: body() })) });
      await cleanedTo(group, node, round * 96);
    }
    await group.until("the space is free", () => liveBytes(node) < 5 * valueBytes, 120_000);
    expect(await settled(node.engine.sizes.sizeOf(entryOf(node, NAME)))).toBeWithin(4 * valueBytes, 5 * valueBytes);
    await settled(node.streams.delete(NAME));
    await group.until("nothing is left", () => liveBytes(node) === 0, 120_000);
  });

  test("does not fail a read that began in the base that it replaces", async () => {
    using group = new NodeGroup();
    const node = await group.start(1, { cleaning: { dedicatedBytesMin: 1 } });
    await createCompacted(node, { compactMaxLagMs: 1 });
    await put(node, "a=1 b=1");
    await cleanedTo(group, node, 2);
    const stale = entryOf(node, NAME);
    await put(node, "a=2");
    await cleanedTo(group, node, 3);
    await group.until("the old base is gone", () => node.metadata.view.dedicatedObjectsOf(stale.base?.streamId ?? 0).length === 0);
    const page = await settled(Promise.resolve(node.engine.read(stale, { from: 0, end: 3, recordsMax: 0, bytesMax: MIB })));
    expect(textOf(page)).toBe("1:b=1 2:a=2");
  });

  test("changes nothing while the store fails, and is repeated", async () => {
    const store = new FaultyStore();
    using group = new NodeGroup(() => store);
    const node = await group.start(1);
    await createCompacted(node);
    await put(node, "a=1 a=2");
    await upload(node);
    store.onCreate = (key) => {
      if (key.includes("/data/")) throw storeFailure();
    };
    await group.until("the pass has failed", () => node.cleaner.stats.failingCount === 1);
    expect([await contents(node), [...node.metadata.view.preparedObjects()]]).toEqual(["0:a=1 1:a=2", []]);
    store.onCreate = () => {};
    await cleanedTo(group, node, 2);
    expect(node.cleaner.stats.failingCount).toBe(0);
  });

  test("takes a lost base for corruption, and still cleans the other streams", async () => {
    const store = new FaultyStore();
    using group = new NodeGroup(() => store);
    const node = await group.start(1, { cleaning: { dedicatedBytesMin: 1 } });
    for (const name of [NAME, "/other"]) await createCompacted(node, { compactMaxLagMs: 1 }, name);
    await put(node, "a=1");
    await cleanedTo(group, node, 1);
    const [lost] = node.metadata.view.dedicatedObjectsOf(entryOf(node, NAME).base?.streamId ?? 0);
    store.hides = (key) => key.endsWith(`${lost?.random}/${lost?.objectId}`);
    for (const name of [NAME, "/other"]) await put(node, "b=1 b=2", name);
    await cleanedTo(group, node, 2, "/other");
    await group.until("the failure is reported", () => node.cleaner.loopStats.lastError?.includes(`stream ${NAME}`) === true);
    expect([entryOf(node, NAME).base?.endOffset, node.isReady]).toEqual([1, true]);
    expect(await failure(contents(node))).toMatchObject({ code: "corrupt" });
  });

  test("is not applied if the base, the options or the owner have changed", async () => {
    using group = new NodeGroup();
    const [node, peer] = [await group.start(1), await group.start(2)];
    await createCompacted(node);
    await put(node, "a=1");
    await cleanedTo(group, node, 1);
    const { streamId, base } = entryOf(node, NAME);
    const previousBaseId = base?.streamId ?? 0;
    const marks = { hasDroppedTombstones: false, hasTombstones: false };
    const current = { streamId, previousBaseId, options: { compact: true }, baseId: previousBaseId + 9, endOffset: 1, ...marks };
    const clean = (proposer: NodeCore, change: object) =>
      propose(proposer, { type: "clean_streams", cleanings: [{ ...current, ...change }], objects: [] });
    const changes = [
      { previousBaseId: null },
      { options: { compact: true, compactMinLagMs: 1 } },
      { endOffset: 0 },
      { baseId: previousBaseId },
    ];
    for (const change of changes) expect(await clean(node, change)).toMatchObject({ code: "not_due" });
    expect(await clean(peer, {})).toMatchObject({ code: "not_due" });
    expect(await clean(node, {})).toMatchObject({ applied: true });
  });
});

describe("the settings", () => {
  test("a tombstone stays for its retention after the pass, and then goes although the stream is idle", async () => {
    using group = new NodeGroup();
    const node = await group.start(1);
    await createCompacted(node, { tombstoneRetentionMs: 10_000 });
    await put(node, "a=1 a= b=1");
    await group.clock.advance(11_000);
    await cleanedTo(group, node, 3);
    await group.clock.advance(9000);
    expect(await contents(node)).toBe("1:a= 2:b=1");
    await group.until("the tombstone is gone", () => entryOf(node, NAME).base?.tombstones === null, 5000);
    expect(await contents(node)).toBe("2:b=1");
  });

  test("a tombstone that ends the stream outlasts its retention, and causes no pass until records follow", async () => {
    using group = new NodeGroup();
    const node = await group.start(1);
    await createCompacted(node, { tombstoneRetentionMs: 0, compactMaxLagMs: 1 });
    await put(node, "a=1 b=1 c= b=");
    await cleanedTo(group, node, 4);
    await group.until("no tombstone is waiting", () => entryOf(node, NAME).base?.tombstones === null);
    await group.clock.advance(5000);
    expect([await contents(node), node.cleaner.stats.passCount]).toEqual(["0:a=1 3:b=", 2]);
    await put(node, "d=1");
    await cleanedTo(group, node, 5);
    await group.until("no tombstone is waiting", () => entryOf(node, NAME).base?.tombstones === null);
    expect(await contents(node)).toBe("0:a=1 4:d=1");
  });

  test("a record below the minimum lag is neither removed nor removes another", async () => {
    using group = new NodeGroup();
    const node = await group.start(1);
    await createCompacted(node, { compactMinLagMs: 10_000, compactMaxLagMs: 10_000 });
    await put(node, "a=1 a=2");
    await group.clock.advance(6000);
    await put(node, "a=3 a=4");
    await cleanedTo(group, node, 2);
    expect(await contents(node)).toBe("1:a=2 2:a=3 3:a=4");
    await cleanedTo(group, node, 4);
    expect(await contents(node)).toBe("3:a=4");
  });

  test("a few new records wait for the dirty ratio, unless they reach the maximum lag, which also uploads them", async () => {
    using group = new NodeGroup();
    const node = await group.start(1);
    await createCompacted(node);
    await put(node, Array.from({ length: 200 }, (_, at) => `k${at}=${crypto.randomUUID()}`).join(" "));
    await cleanedTo(group, node, 200);
    await put(node, "k0=new");
    await upload(node);
    await group.clock.advance(SMALL_PASS_INTERVAL_MS + 2000);
    expect(entryOf(node, NAME).base?.endOffset).toBe(200);
    await setOptions(node, { compactDirtyRatio: 0 });
    await cleanedTo(group, node, 201);
    await setOptions(node, { compactDirtyRatio: null, compactMaxLagMs: 3000 });
    await put(node, "k1=new");
    await group.until("the late record is cleaned", () => entryOf(node, NAME).base?.endOffset === 202, 8000);
  });

  test("retention trims the base too, unless it is ignored", async () => {
    using group = new NodeGroup();
    const node = await group.start(1);
    await createCompacted(node, { compactRetention: "ignore" }, NAME, { ms: null, bytes: 4 });
    await put(node, "a=1 b=1 c=1 c=2 c=3");
    await cleanedTo(group, node, 5);
    await group.clock.advance(5000);
    expect(await contents(node)).toBe("0:a=1 1:b=1 4:c=3");
    await setOptions(node, { compactRetention: "apply" });
    await group.until("the stream is trimmed", () => entryOf(node, NAME).startOffset > 0);
    expect(await contents(node)).toBe("1:b=1 4:c=3");
  });

  test("turning compaction on keeps older records without a key and rejects new ones, and turning it off keeps the base", async () => {
    using group = new NodeGroup();
    const node = await group.start(1);
    await create(node, NAME, ["x", "y"]);
    await put(node, "a=1 a=2");
    await setOptions(node, { compact: true });
    expect(await failure(append(node, NAME, "z"))).toMatchObject({ code: "bad_request", message: expect.stringContaining("no key") });
    await cleanedTo(group, node, 4);
    await setOptions(node, { compact: null });
    await append(node, NAME, "z");
    expect(await contents(node)).toBe("0:=x 1:=y 3:a=2 4:=z");
  });

  test("forks and elastic topics cannot be compacted, and a stream that was compacted cannot be forked", async () => {
    using group = new NodeGroup();
    const node = await group.start(1);
    const fork = (name: string, sourceName: string) => {
      const request = { name, contentType: null, ttlSeconds: null, expiresAtMs: null, isClosed: false, records: [] };
      return settled(node.streams.create({ ...request, fork: { sourceName, offset: null, subOffset: 0 } }));
    };
    await create(node, "/source");
    await fork("/fork", "/source");
    for (const name of ["/source", "/fork"])
      expect(await failure(setOptions(node, { compact: true }, name))).toMatchObject({ code: "conflict" });
    await createCompacted(node);
    expect(await failure(fork("/copy", NAME))).toMatchObject({ code: "conflict" });
    await put(node, "a=1");
    await cleanedTo(group, node, 1);
    await setOptions(node, { compact: null });
    expect(await failure(fork("/copy", NAME))).toMatchObject({ code: "conflict" });

    const elastic = { name: "/e", contentType: "text/plain", retention: undefined, shape: { minSegments: 1, maxSegments: 2 } };
    const refusal = { code: "bad_request", message: expect.stringContaining("use a topic with partitions") };
    expect(await failure(settled(node.topics.create({ ...elastic, options: { compact: true } })))).toMatchObject(refusal);
    await settled(node.topics.create(elastic));
    expect(await failure(setOptions(node, { compact: true }, "/e"))).toMatchObject(refusal);
  });

  test("no record is removed before it is in a file", async () => {
    using group = new NodeGroup();
    const node = await group.start(1);
    await createCompacted(node);
    await settled(node.files.configure(NAME, { format: "jsonl", intervalMs: 10_000 }));
    await put(node, "a=1 a=2");
    await upload(node);
    await group.clock.advance(5000);
    expect(entryOf(node, NAME).base).toBeUndefined();
    await cleanedTo(group, node, 2);
    expect(entryOf(node, NAME).files).toMatchObject({ exportedOffset: 2, fileCount: 1 });
  });
});

describe("in a cluster", () => {
  test("the new owner continues after a transfer, and again after a failover", async () => {
    using group = new NodeGroup();
    const [first, second] = [await group.start(1), await group.start(2)];
    await createCompacted(first, { compactMaxLagMs: 2000 });
    await put(first, "a=1 a=2 b=1");
    await startTransfer(first, NAME, 2);
    await group.until("the stream has moved", () => ownerOf(second, NAME) === 2);
    await cleanedTo(group, second, 3);
    await put(second, "b=2");
    second.abandon();
    await group.until("the recovered record is cleaned", () => entryOf(first, NAME).base?.endOffset === 4);
    expect(await contents(first)).toBe("1:a=2 3:b=2");
  });

  test("a stream that has no owner after a graceful stop is cleaned without getting one", async () => {
    using group = new NodeGroup();
    const first = await group.start(1);
    await createCompacted(first);
    await put(first, "a=1 a=2");
    let isStopped = false;
    void first.stop().then(() => {
      isStopped = true;
    });
    await group.until("the node has stopped", () => isStopped);
    const second = await group.start(1);
    await cleanedTo(group, second, 2);
    expect([ownerOf(second, NAME), await contents(second)]).toEqual([null, "1:a=2"]);
  });
});
