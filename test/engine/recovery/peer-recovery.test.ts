import { describe, expect, test } from "bun:test";
import { RECOVERY_BATCH_BYTES } from "../../../src/core/limits.ts";
import { recoverForeign } from "../../../src/engine/recovery/peer-recovery.ts";
import { type Clock, systemClock } from "../../../src/lib/clock.ts";
import { PicoError } from "../../../src/lib/errors.ts";
import { formatRegistration, type RegistrationName } from "../../../src/lib/identity/registration.ts";
import { RECOVERY_END_MS } from "../../../src/lib/limits.ts";
import { systemRandom } from "../../../src/lib/random.ts";
import { codeOf } from "../../support/code-of.ts";
import { noted } from "../../support/noted-log.ts";
import { TestNode } from "../../support/test-node.ts";

const VICTIM: RegistrationName = { nodeId: 1, nodeEpoch: 1 };
const SECOND: RegistrationName = { nodeId: 2, nodeEpoch: 1 };
const THIRD: RegistrationName = { nodeId: 3, nodeEpoch: 1 };

/** A clock on which work takes no time, and that waits for nothing; what it was asked to wait for is noted. */
class NotingClock implements Clock {
  readonly waits: number[] = [];
  nowMs = () => systemClock.nowMs();
  monotonicMs = () => 0;
  soon = (run: () => void) => systemClock.soon(run);
  schedule(delayMs: number, run: () => void) {
    this.waits.push(delayMs);
    return systemClock.schedule(0, run);
  }
}

/** A node with these streams, fenced by another one; nothing of it is uploaded unless the test does. */
async function fencedNode(prepare: (node: TestNode) => Promise<void>): Promise<TestNode> {
  const node = await new TestNode().start(1);
  await prepare(node);
  node.kill();
  for (const taker of [SECOND, THIRD]) node.metadata.register(taker);
  node.metadata.registration = SECOND;
  const outcome = await node.metadata.propose({ type: "fence", victim: VICTIM }).outcome;
  if (!outcome.applied) throw new Error(`the fence was refused: ${outcome.code}`);
  return node;
}

/** What a recovery of the node is made of, and who serves its streams behind it. */
function takerOf(node: TestNode, { batchBytes = RECOVERY_BATCH_BYTES }: { readonly batchBytes?: number } = {}) {
  const taker = node.successor();
  taker.own.add(formatRegistration(SECOND));
  const clock = new NotingClock();
  const { metadata, uploader } = taker;
  const stores = { metadata, wal: taker.wal, uploader, trimmer: taker.engine.trimmer, toldNumber: 0 };
  const { log, lines } = noted();
  const parts = { clock, random: systemRandom, log, ...stores, batchBytes };
  const run = (signal = new AbortController().signal) => recoverForeign(parts, VICTIM, SECOND, { signal });
  return { taker, clock, run, lines };
}

const producer = (seq: number) => ({ producer: { producerId: "p", producerEpoch: 0n, seq: BigInt(seq) } });
const stateOf = (node: TestNode) => node.metadata.view.registration(VICTIM)?.state;

async function fill(node: TestNode, count: number): Promise<void> {
  for (const name of ["/a", "/b"]) await node.create(name);
  for (let seq = 0; seq < count; seq++) for (const name of ["/a", "/b"]) await node.append(name, `${name}${seq}`, producer(seq));
}

async function expectServed(taker: TestNode, count: number): Promise<void> {
  for (const name of ["/a", "/b"]) {
    expect(await taker.bodies(name)).toEqual(Array.from({ length: count }, (_, seq) => `${name}${seq}`));
    expect(taker.streams.inspect(taker.metadata.view.streamByName(name)?.streamId ?? 0)?.producers.get("p")?.lastSeq).toBe(
      BigInt(count - 1),
    );
  }
}

describe("the recovery of another node", () => {
  test("logs a torn tail that it discards", async () => {
    const node = await fencedNode((victim) => fill(victim, 1));
    const lastKeptNumber = (await node.wal.list(VICTIM, 0)).at(-1) ?? 0;
    await node.wal.create(VICTIM, lastKeptNumber + 1, new Uint8Array(100));
    const { taker, run, lines } = takerOf(node);
    await run();
    expect(lines).toMatchObject([{ text: expect.stringContaining("torn WAL tail"), fields: { lastKeptNumber, segments: 1 } }]);
    await expectServed(taker, 1);
  });

  test("brings all that it acknowledged into data objects, whatever the size of the batches, and inherits its streams", async () => {
    const objectCounts: number[] = [];
    for (const batchBytes of [1, 500, 1_000_000]) {
      const node = await fencedNode((victim) => fill(victim, 4));
      const { taker, run } = takerOf(node, { batchBytes });
      expect(await run()).toMatchObject({ segments: 8, bytes: expect.any(Number) });
      expect(stateOf(node)).toBe("ended");
      objectCounts.push([...node.metadata.view.objects()].length);
      await expectServed(taker, 4);
    }
    expect(objectCounts).toEqual([8, expect.any(Number), 1]);
    expect(objectCounts[1]).toBeLessThan(8);
  });

  test("puts nothing into this node's log cache, and keeps no more than a batch", async () => {
    const node = await fencedNode((victim) => fill(victim, 5));
    const { taker, run } = takerOf(node);
    await run();
    expect([taker.engine.cache.entryCount, taker.engine.cache.streamCount]).toEqual([0, 0]);
  });

  test("uploads only what lies above the committed position, with tail states from below it", async () => {
    const node = await fencedNode(async (victim) => {
      await fill(victim, 3);
      await victim.engine.uploadNow();
      for (let seq = 3; seq < 6; seq++) for (const name of ["/a", "/b"]) await victim.append(name, `${name}${seq}`, producer(seq));
    });
    const before = [...node.metadata.view.objects()].length;
    const { taker, run } = takerOf(node);
    expect((await run()).segments).toBe(6);
    expect([...node.metadata.view.objects()].length).toBe(before + 1);
    await expectServed(taker, 6);
  });

  test("stores a batch while the one before is stored, commits them in order, and has no third under way", async () => {
    const node = await fencedNode((victim) => fill(victim, 6));
    const { taker, run } = takerOf(node, { batchBytes: 1 });
    let underWay = 0;
    let most = 0;
    const create = node.store.create.bind(node.store);
    node.store.create = async (key, bytes) => {
      const isData = key.includes("/data/");
      if (isData) most = Math.max(most, ++underWay);
      await Bun.sleep(isData ? 5 : 0);
      if (isData) underWay -= 1;
      return create(key, bytes);
    };
    await run();
    expect(most).toBe(2);
    await expectServed(taker, 6);
  });

  test("where it broke off it goes on, by this node or another, and no offset is twice in data objects", async () => {
    const node = await fencedNode((victim) => fill(victim, 10));
    let commits = 0;
    const abort = new AbortController();
    const first = takerOf(node, { batchBytes: 1 });
    const { propose } = node.metadata;
    node.metadata.propose = (command) => {
      if (command.type === "commit" && ++commits === 4) abort.abort();
      return propose.call(node.metadata, command);
    };
    expect(await codeOf(() => first.run(abort.signal))).toBe("unavailable");
    expect([stateOf(node), (node.metadata.view.registration(VICTIM)?.committedNumber ?? 0) >= 4]).toEqual(["fenced", true]);
    node.metadata.propose = propose;
    const second = takerOf(node);
    await second.run();
    await expectServed(second.taker, 10);
    const records = [...node.metadata.view.objects()].reduce((sum, { summary }) => sum + (summary?.recordCount ?? 0), 0);
    expect(records).toBe(20);
  });

  test("that is broken off reads no more of its WAL", async () => {
    const node = await fencedNode((victim) => fill(victim, 40));
    const abort = new AbortController();
    const { taker, run } = takerOf(node);
    const read = taker.wal.read.bind(taker.wal);
    let reads = 0;
    taker.wal.read = (registration, number) => {
      if (++reads === 10) abort.abort();
      return read(registration, number);
    };
    expect(await codeOf(() => run(abort.signal))).toBe("unavailable");
    expect(reads).toBe(10);
  });

  test("of two at once one ends it, the other finds its commit or its end refused", async () => {
    const node = await fencedNode((victim) => fill(victim, 10));
    const [left, right] = [takerOf(node, { batchBytes: 300 }), takerOf(node, { batchBytes: 700 })];
    const codes = await Promise.all([left, right].map(({ run }) => codeOf(run)));
    expect(codes.filter((code) => code === null).length).toBeLessThanOrEqual(1);
    for (const code of codes) expect([null, "fenced_node"]).toContain(code);
    if (stateOf(node) === "fenced") await takerOf(node).run();
    await expectServed(left.taker, 10);
  });

  test("ends it no sooner than its tombstone is old enough for the last answers of its owner", async () => {
    const node = await fencedNode((victim) => fill(victim, 1));
    const { clock, run } = takerOf(node);
    await run();
    expect(Math.max(...clock.waits)).toBe(RECOVERY_END_MS);
  });

  test("of one that has never written anything is an end", async () => {
    const node = await fencedNode(async () => {});
    expect(await takerOf(node).run()).toMatchObject({ segments: 0, bytes: 0 });
    expect(stateOf(node)).toBe("ended");
  });

  test("stops at damage, names it, and uploads nothing of what lies behind", async () => {
    const node = await fencedNode((victim) => fill(victim, 3));
    await node.wal.trim(VICTIM, 2);
    const error: unknown = await takerOf(node)
      .run()
      .catch((thrown: unknown) => thrown);
    if (!(error instanceof PicoError)) throw new Error("it was not refused");
    expect([error.code, error.message.includes("segment 1 ")]).toEqual(["corrupt", true]);
    expect([stateOf(node), [...node.metadata.view.objects()]]).toEqual(["fenced", []]);
  });

  test("a stream that this node owned before goes on where its last owner left it", async () => {
    const node = await fencedNode((victim) => fill(victim, 3));
    const { taker, run } = takerOf(node);
    // What is left in the cache of the time when it was this node's.
    const streamId = node.metadata.view.streamByName("/a")?.streamId ?? 0;
    const tail = {
      changeNumber: 1,
      nextOffset: 1,
      lastTimestampMs: 0,
      streamSeq: null,
      isClosed: false,
      closedBy: null,
      producers: new Map(),
    };
    taker.engine.cache.openLog(streamId, tail);
    await run();
    await expectServed(taker, 3);
  });
});
