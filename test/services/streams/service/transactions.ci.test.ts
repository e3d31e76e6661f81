/** A stream's part in transactions: batches, markers, the stable offset, and what survives uploads, crashes and moves. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { ABORTED_PAGES_PREFIX, abortedPageName } from "../../../../src/engine/read/aborted-pages.ts";
import type { NodeCore } from "../../../../src/node/core/node-core.ts";
import type { ReadRequest } from "../../../../src/services/streams/stream-service.ts";
import { codeOf } from "../../../support/code-of.ts";
import { ManualClock, settled } from "../../../support/manual-clock.ts";
import { bodiesOf, TestNode } from "../../../support/test-node.ts";
import { TransactionWriter } from "../../../support/transaction-writer.ts";
import { append, create, entryOf, NodeGroup, ownerOf, startTransfer } from "../../ownership/node-group.ts";
import { cleanedTo, contents, createCompacted, upload } from "../cleaning/compacted-stream.ts";

const SETTINGS = { slots: 0, abortedPageRangesMin: 3 };
const FORK = { contentType: null, ttlSeconds: null, expiresAtMs: null, isClosed: false, records: [] };

let group: NodeGroup;
let node: NodeCore;
let first: TransactionWriter;
let second: TransactionWriter;

beforeEach(async () => {
  group = new NodeGroup();
  node = await group.start(1, SETTINGS);
  await create(node, "/s");
  first = new TransactionWriter(node.streams, "/s", 1n);
  second = new TransactionWriter(node.streams, "/s", 2n);
});
afterEach(() => group[Symbol.dispose]());

function run<T>(operation: () => T | Promise<T>): Promise<T> {
  return settled(Promise.resolve().then(operation));
}

async function steps(...operations: (() => unknown)[]): Promise<void> {
  for (const operation of operations) await run(operation);
}

/** Reads to the end, and returns the bodies separated by spaces. */
async function read(changes: Partial<ReadRequest> = {}, source: Pick<NodeCore["streams"], "read"> = node.streams): Promise<string> {
  const bodies: string[] = [];
  for (let from = changes.from ?? "start"; ; ) {
    const page = await run(() => source.read({ name: "/s", recordsMax: 0, bytesMax: 1000, ...changes, from }));
    bodies.push(...bodiesOf(page));
    if (page.isUpToDate) return bodies.join(" ");
    from = page.next;
  }
}

function head(name = "/s") {
  return run(() => node.streams.head(name));
}

function serveFrom(next: NodeCore): void {
  node = next;
  first.streams = next.streams;
  second.streams = next.streams;
}

async function restart(): Promise<void> {
  node.abandon();
  serveFrom(await group.start(1, SETTINGS));
}

async function transfer(): Promise<void> {
  const target = await group.start(2, SETTINGS);
  await startTransfer(node, "/s", 2);
  await group.until("the stream has moved", () => ownerOf(target, "/s") === 2);
  serveFrom(target);
}

async function takeOver(): Promise<void> {
  const peer = await group.start(2, SETTINGS);
  node.abandon();
  await group.until("the owner has ended", () => ownerOf(peer, "/s") !== 1);
  serveFrom(peer);
}

/** Leaves `a x b y c d`, of which `x` and `y` are aborted. */
async function interleave(): Promise<void> {
  for (const [committed, aborted] of ["ax", "by"])
    await steps(
      () => first.send(committed ?? ""),
      () => second.send(aborted ?? ""),
    );
  await steps(
    () => first.send("c d"),
    () => second.abort(),
    () => first.commit(),
  );
}

describe("a reader", () => {
  test("stops just before an open transaction, and then gets all of it", async () => {
    await append(node, "/s", "before");
    await steps(
      () => first.send("a b"),
      () => append(node, "/s", "behind"),
      () => first.send("c"),
    );
    expect(await head()).toMatchObject({ nextOffset: 1, highWatermark: 5 });
    expect([await read(), await read({ isUncommitted: true }), await read()]).toEqual(["before", "before a b behind c", "before"]);
    await run(() => first.commit());
    expect(await head()).toMatchObject({ nextOffset: 5, highWatermark: undefined, mayHaveGaps: undefined });
    expect([await read(), first.enlistCount]).toEqual(["before a b behind c", 1]);
  });

  test("does not see a commit before its marker is durable", async () => {
    await run(() => first.send("a"));
    const marker = { producerId: 1n, producerEpoch: 0, transactionNumber: 1, isCommit: true };
    const written = node.streams.transactions.writeMarker(entryOf(node, "/s").streamId, marker);
    expect(node.streams.head("/s")).toMatchObject({ nextOffset: 0 });
    await settled(written);
    expect(await read()).toBe("a");
  });

  test.each([1, 2, 3, 1000])("skips only aborted records with pages of %d bytes, also in merged batches", async (bytesMax) => {
    await interleave();
    expect([await read({ bytesMax }), (await head()).mayHaveGaps]).toEqual(["a b c d", true]);
    await upload(node);
    await restart();
    expect([await read({ bytesMax }), await read({ from: 1, recordsMax: 1 })]).toEqual(["a b c d", "b c d"]);
    expect(await read({ bytesMax, isUncommitted: true })).toBe("a x b y c d");
  });

  test("behind an open transaction waits until the marker passes it", async () => {
    await steps(
      () => first.send("a"),
      () => append(node, "/s", "b"),
      () => append(node, "/s", "c"),
    );
    const page = await run(() => node.streams.read({ name: "/s", from: 2, recordsMax: 0, bytesMax: 100 }));
    expect(page).toMatchObject({ from: 2, next: 2, recordCount: 0, isUpToDate: true });
    const woken: string[] = [];
    const { streamId } = page.info;
    node.streams.park(streamId, { offset: 2, wake: () => woken.push("committed") });
    node.streams.park(streamId, { offset: 2, watermarks: { high: 3, low: 0 }, wake: () => woken.push("uncommitted") });
    await append(node, "/s", "d");
    expect(woken).toEqual(["uncommitted"]);
    await run(() => first.abort());
    expect([woken, await read({ from: 2 })]).toEqual([["uncommitted", "committed"], "c d"]);
  });

  test("learns of a close only once the stream is stable", async () => {
    await steps(
      () => first.send("a"),
      () => append(node, "/s", "b", { close: true }),
    );
    await upload(node);
    for (const info of [await head(), await run(() => node.committed.head("/s")), await run(() => node.streams.peek(entryOf(node, "/s")))])
      expect(info).toMatchObject({ nextOffset: 0, isClosed: false });
    await steps(
      () => first.commit(),
      () => upload(node),
    );
    await restart();
    expect([await read(), (await head()).isClosed]).toEqual(["a b", true]);
  });

  test("of the store sees a transaction only once its marker is uploaded", async () => {
    const peer = await group.start(2, SETTINGS);
    const stored = async () => {
      await run(() => peer.metadata.catchUp());
      return read({}, peer.committed);
    };
    await steps(
      () => first.send("x"),
      () => second.send("a"),
      () => upload(node),
      () => first.abort(),
      () => second.commit(),
    );
    expect(await stored()).toBe("");
    const bounds = { from: 0, end: 2, recordsMax: 0, bytesMax: 100 };
    expect(await codeOf(() => run(() => peer.engine.read(entryOf(peer, "/s"), bounds)))).toBe("unavailable");
    await upload(node);
    expect(await stored()).toBe("a");
  });

  test("finds no open or aborted record by its time", async () => {
    await steps(
      () => first.send("x"),
      () => first.abort(),
      () => second.send("y"),
    );
    const find = (isUncommitted: boolean) =>
      run(() => node.streams.findByCreateTime("/s", { time: 0, pause: async () => {}, isUncommitted }));
    expect([await find(false), (await find(true))?.offset, await read({ from: { sinceMs: 0 } })]).toEqual([null, 0, ""]);
  });
});

describe.each([
  ["a restart", restart],
  ["a transfer", transfer],
  ["a takeover", takeOver],
])("after %s", (_what, move) => {
  test("the stable offset, the aborted offsets and the last markers are those of the tail state", async () => {
    await interleave();
    await steps(
      () => first.send("z"),
      () => upload(node),
      () => second.send("e"),
      () => first.send("z"),
    );
    await move();
    expect(await head()).toMatchObject({ nextOffset: 6, highWatermark: 9 });
    expect(node.streams.transactions.listOpen()).toMatchObject([
      { transactionalId: "id 1", transactionNumber: 2, firstOffset: 6 },
      { transactionalId: "id 2", transactionNumber: 2, firstOffset: 7 },
    ]);
    await steps(
      () => first.mark(1, true),
      () => second.commit(),
    );
    expect(await read()).toBe("a b c d");
    await run(() => first.abort());
    expect(await read()).toBe("a b c d e");
  });
});

test("a peer serves no read and takes no marker before it has recovered the owner's WAL", async () => {
  await steps(
    () => first.send("x"),
    () => upload(node),
    () => first.abort(),
  );
  const peer = await group.start(2, SETTINGS);
  const marker = { producerId: 1n, producerEpoch: 0, transactionNumber: 1, isCommit: true };
  const mark = () => run(() => peer.streams.transactions.writeMarker(entryOf(peer, "/s").streamId, marker));
  node.abandon();
  expect([await codeOf(() => read({}, peer.streams)), await codeOf(mark)]).toEqual(["unavailable", "unavailable"]);
  await group.until("the owner has ended", () => ownerOf(peer, "/s") !== 1);
  await mark();
  expect(await read({}, peer.streams)).toBe("");
});

test("the check for a restore counts open transactions, which a Kafka consumer may have read", async () => {
  await run(() => first.send("a b"));
  const { streamId } = await head();
  for (const sinceMs of [null, node.metadata.databaseNowMs() + 1000])
    expect(await run(() => node.cluster.tails([streamId], { sinceMs, isUncommitted: true }))).toEqual(new Map([[streamId, 2]]));
});

describe("a marker", () => {
  test("that is repeated or late changes nothing", async () => {
    await steps(
      () => first.send("a"),
      () => first.commit(),
      () => first.send("x"),
      () => first.mark(1, true),
      () => first.mark(1, false, 9),
    );
    expect(await read()).toBe("a");
    await steps(
      () => first.abort(),
      () => first.mark(2, true),
      () => first.send("b"),
      () => first.mark(2, false),
      () => first.commit(),
    );
    expect(await read()).toBe("a b");
  });

  test("refuses a batch that it has overtaken", async () => {
    first.afterEnlist = () => first.abort();
    expect(await codeOf(() => run(() => first.send("x")))).toBe("conflict");
    expect(await head()).toMatchObject({ nextOffset: 0, highWatermark: undefined });
  });

  test("with a higher epoch fences the producer", async () => {
    await steps(
      () => first.send("x"),
      () => first.mark(1, false, 1),
    );
    first.transactionNumber = 2;
    expect(await codeOf(() => run(() => first.send("y")))).toBe("fenced");
    expect(await run(() => node.streams.transactions.describeProducers("/s"))).toMatchObject([
      { producerEpoch: 1, lastSequence: -1, open: null },
    ]);
  });

  test("makes its producer known, even if no batch has arrived", async () => {
    await run(() => first.mark(1, true));
    expect(await run(() => node.streams.transactions.describeProducers("/s"))).toMatchObject([
      { producerId: 1n, producerEpoch: 0, lastSequence: -1, open: null },
    ]);
  });

  test("of a later transaction never commits one whose own marker was lost", async () => {
    await steps(
      () => first.send("x"),
      () => first.mark(2, true),
      () => append(node, "/s", "a"),
    );
    expect(await read()).toBe("a");
  });

  test("for a deleted stream succeeds, and leaves a new stream of that name alone", async () => {
    const { streamId } = await head();
    await steps(
      () => first.send("x"),
      () => node.streams.delete("/s"),
      () => create(node, "/s"),
      () => first.send("y"),
    );
    await run(() =>
      node.streams.transactions.writeMarker(streamId, { producerId: 1n, producerEpoch: 0, transactionNumber: 1, isCommit: true }),
    );
    expect(await head()).toMatchObject({ nextOffset: 0, highWatermark: 1 });
  });
});

test("a batch that is repeated after its transaction is rejected, and opens none", async () => {
  await steps(
    () => first.send("a"),
    () => first.commit(),
  );
  first.sequence = 0;
  expect(await codeOf(() => run(() => first.send("a")))).toBe("conflict");
  expect([first.enlistCount, node.streams.transactions.listOpen()]).toEqual([1, []]);
});

test("a trim stops at an open transaction", async () => {
  await steps(
    () => append(node, "/s", "a"),
    () => first.send("b"),
    () => upload(node),
  );
  expect(await run(() => node.streams.trim("/s", 2n))).toEqual({ startOffset: 1 });
});

test("retention waits for a transaction, and trims once it has ended, even if nothing opened the stream before", async () => {
  await steps(
    () => first.send("a b c"),
    () => node.streams.setRetention("/s", { bytes: 1 }),
    () => upload(node),
  );
  await restart();
  await group.clock.advance(2000);
  expect(entryOf(node, "/s").startOffset).toBe(0);
  await run(() => first.commit());
  await group.until("the stream is trimmed", () => entryOf(node, "/s").startOffset > 0);
});

test("a stream with an open transaction stays open however long it is idle", async () => {
  const clock = new ManualClock();
  const alone = await settled(new TestNode({ clock }).start(1));
  const writer = new TransactionWriter(alone.streams, "/s");
  await steps(
    () => alone.create("/s"),
    () => writer.send("a"),
    () => alone.engine.uploadNow(),
  );
  await clock.advance(90_000);
  expect(alone.streams.transactions.listOpen()).toHaveLength(1);
  alone.kill();
});

test("a fork ends at the stable offset, and keeps its source's gaps after that is deleted", async () => {
  await interleave();
  await run(() => first.send("z"));
  const fork = (name: string, sourceName: string, offset: number | null) =>
    run(() => node.streams.create({ ...FORK, name, fork: { sourceName, offset, subOffset: 0 } }));
  expect(await codeOf(() => fork("/f", "/s", 7))).toBe("bad_request");
  await steps(
    () => fork("/f", "/s", null),
    () => fork("/g", "/f", 4),
    () => append(node, "/g", "own"),
  );
  expect(await read({ name: "/f" })).toBe("a b c d");
  await steps(
    () => node.streams.delete("/s"),
    () => upload(node),
  );
  await restart();
  for (const source of [node.streams, node.committed])
    expect([await read({ name: "/f" }, source), await read({ name: "/g" }, source)]).toEqual(["a b c d", "a b own"]);
  expect((await head("/f")).mayHaveGaps).toBe(true);
});

test("compaction lets no open or aborted record replace a committed one", async () => {
  await createCompacted(node, { compactMaxLagMs: 1 });
  const writer = new TransactionWriter(node.streams, "/kv");
  await steps(
    () => writer.send("a=1 b=1"),
    () => writer.commit(),
    () => writer.send("a=2"),
    () => writer.abort(),
    () => writer.send("b=2"),
  );
  await cleanedTo(group, node, 3);
  expect(await contents(node)).toBe("0:a=1 1:b=1");
  await run(() => writer.commit());
  await cleanedTo(group, node, 4);
  expect(await contents(node)).toBe("0:a=1 3:b=2");
});

describe("older aborted offsets", () => {
  const pages = () => node.metadata.view.listStreams(ABORTED_PAGES_PREFIX, null, 10);
  const pagedOffset = () => node.engine.cache.log(entryOf(node, "/s").streamId)?.durableTransactions?.pagedOffset;

  beforeEach(async () => {
    for (const [round, bodies] of ["abc", "def"].entries()) {
      for (const body of bodies)
        await steps(
          () => append(node, "/s", body),
          () => first.send("x"),
          () => first.abort(),
        );
      await group.until("a page is written", () => pagedOffset() === 6 * (round + 1));
    }
    await upload(node);
  });

  test("leave the tail state, are read on any node, and go with their records", async () => {
    expect((await run(() => node.engine.tailState(entryOf(node, "/s").streamId)))?.transactions?.aborted).toEqual([]);
    const peer = await group.start(2, SETTINGS);
    expect([await read(), await read({ from: 5 }), await read({}, peer.committed)]).toEqual(["a b c d e f", "d e f", "a b c d e f"]);
    await run(() => node.streams.trim("/s", 7n));
    await group.until("the first page is deleted", () => pages().length === 1);
    expect(await read()).toBe("e f");
    await run(() => node.streams.delete("/s"));
    await group.until("no page is left", () => pages().length === 0);
  });

  test("are read past a page that a crash has left without its record", async () => {
    await create(node, abortedPageName(entryOf(node, "/s").streamId, 4));
    expect(await read()).toBe("a b c d e f");
  });

  test("replace a page that a crash has left without its record", async () => {
    await create(node, abortedPageName(entryOf(node, "/s").streamId, 18));
    for (const body of "ghi")
      await steps(
        () => append(node, "/s", body),
        () => first.send("x"),
        () => first.abort(),
      );
    await group.until("the page is written", () => pagedOffset() === 18);
    expect(await read()).toBe("a b c d e f g h i");
  });

  test("make a read fail if their page is missing", async () => {
    await run(() => node.streams.delete(pages()[0]?.name ?? ""));
    expect([await codeOf(() => read()), await read({ from: 6 })]).toEqual(["corrupt", "d e f"]);
  });
});
