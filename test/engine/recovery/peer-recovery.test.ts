import { describe, expect, test } from "bun:test";
import { formatRegistration, type RegistrationName } from "../../../src/domain/identity/registration.ts";
import { RECOVERY_END_MS } from "../../../src/domain/limits.ts";
import { AMPLE_BUDGETS } from "../../../src/domain/memory/memory-budgets.ts";
import { type PeerRecoveryDeps, recoverPeer } from "../../../src/engine/recovery/peer-recovery.ts";
import { type Clock, systemClock } from "../../../src/lib/clock.ts";
import { PicoError } from "../../../src/lib/errors.ts";
import { systemRandom } from "../../../src/lib/random.ts";
import { codeOf } from "../../support/code-of.ts";
import { noted } from "../../support/noted-log.ts";
import { TestNode } from "../../support/test-node.ts";

const VICTIM: RegistrationName = { nodeId: 1, nodeEpoch: 1 };
const SECOND: RegistrationName = { nodeId: 2, nodeEpoch: 1 };
const THIRD: RegistrationName = { nodeId: 3, nodeEpoch: 1 };

/** A clock that never advances. It records each requested delay and fires the timer immediately. */
class RecordingClock implements Clock {
  readonly waits: number[] = [];
  nowMs = () => systemClock.nowMs();
  monotonicMs = () => 0;
  soon = (run: () => void) => systemClock.soon(run);
  schedule(delayMs: number, run: () => void) {
    this.waits.push(delayMs);
    return systemClock.schedule(0, run);
  }
}

/** Returns a node that ran `prepare` and was then fenced. Nothing is uploaded unless `prepare` does it. */
async function fencedNode(prepare: (node: TestNode) => Promise<void>): Promise<TestNode> {
  const node = await new TestNode().start(1);
  await prepare(node);
  node.kill();
  for (const successor of [SECOND, THIRD]) node.metadata.register(successor);
  node.metadata.registration = SECOND;
  const outcome = await node.metadata.propose({ type: "fence", victim: VICTIM }).outcome;
  if (!outcome.applied) throw new Error(`the fence was rejected: ${outcome.code}`);
  return node;
}

/** Sets up a recovery of `node`, and the successor that serves its streams afterwards. */
function setUpRecovery(node: TestNode, { batchBytes = AMPLE_BUDGETS.recoveryBatchBytes, silentSinceMs = null } = {}) {
  const successor = node.successor();
  successor.own.add(formatRegistration(SECOND));
  const clock = new RecordingClock();
  const { metadata, uploader } = successor;
  const stores = { metadata, wal: successor.wal, uploader, trimmer: successor.engine.trimmer };
  const { log, lines } = noted();
  const deps: PeerRecoveryDeps = { clock, random: systemRandom, log, ...stores, reportedNumber: 0, batchBytes, silentSinceMs };
  const run = (signal = new AbortController().signal) => recoverPeer(deps, VICTIM, SECOND, { signal });
  return { successor, clock, run, lines };
}

const producer = (seq: number) => ({ producer: { producerId: "p", producerEpoch: 0n, seq: BigInt(seq) } });
const stateOf = (node: TestNode) => node.metadata.view.registration(VICTIM)?.state;

async function fill(node: TestNode, count: number): Promise<void> {
  for (const name of ["/a", "/b"]) await node.create(name);
  for (let seq = 0; seq < count; seq++) for (const name of ["/a", "/b"]) await node.append(name, `${name}${seq}`, producer(seq));
}

async function expectServed(successor: TestNode, count: number): Promise<void> {
  for (const name of ["/a", "/b"]) {
    expect(await successor.bodies(name)).toEqual(Array.from({ length: count }, (_, seq) => `${name}${seq}`));
    expect(successor.streams.inspect(successor.metadata.view.streamByName(name)?.streamId ?? 0)?.producers.get("p")?.lastSeq).toBe(
      BigInt(count - 1),
    );
  }
}

describe("peer recovery", () => {
  test("logs a torn tail that it discards", async () => {
    const node = await fencedNode((victim) => fill(victim, 1));
    const lastKeptNumber = (await node.wal.list(VICTIM, 0)).at(-1) ?? 0;
    await node.wal.create(VICTIM, lastKeptNumber + 1, new Uint8Array(100));
    const { successor, run, lines } = setUpRecovery(node);
    await run();
    expect(lines).toMatchObject([{ text: expect.stringContaining("torn WAL tail"), fields: { lastKeptNumber, segments: 1 } }]);
    await expectServed(successor, 1);
  });

  test("uploads all acknowledged records with any batch size, and takes over the streams", async () => {
    const objectCounts: number[] = [];
    for (const batchBytes of [1, 500, 1_000_000]) {
      const node = await fencedNode((victim) => fill(victim, 4));
      const { successor, run } = setUpRecovery(node, { batchBytes });
      expect(await run()).toMatchObject({ segments: 8, bytes: expect.any(Number) });
      expect(stateOf(node)).toBe("ended");
      objectCounts.push([...node.metadata.view.objects()].length);
      await expectServed(successor, 4);
    }
    expect(objectCounts).toEqual([8, expect.any(Number), 1]);
    expect(objectCounts[1]).toBeLessThan(8);
  });

  test("counts its wait from the victim's last heartbeat, if that is all that the victim relies on", async () => {
    const node = await fencedNode((victim) => fill(victim, 1));
    const { clock, run } = setUpRecovery(node, { silentSinceMs: -400 });
    await run();
    expect(clock.waits.at(-1)).toBe(1100);
  });

  test("puts nothing into this node's log cache", async () => {
    const node = await fencedNode((victim) => fill(victim, 5));
    const { successor, run } = setUpRecovery(node);
    await run();
    expect([successor.engine.cache.entryCount, successor.engine.cache.streamCount]).toEqual([0, 0]);
  });

  test("uploads only segments above the committed position, with complete tail states", async () => {
    const node = await fencedNode(async (victim) => {
      await fill(victim, 3);
      await victim.engine.uploadNow();
      for (let seq = 3; seq < 6; seq++) for (const name of ["/a", "/b"]) await victim.append(name, `${name}${seq}`, producer(seq));
    });
    const before = [...node.metadata.view.objects()].length;
    const { successor, run } = setUpRecovery(node);
    expect((await run()).segments).toBe(6);
    expect([...node.metadata.view.objects()].length).toBe(before + 1);
    await expectServed(successor, 6);
  });

  test("uploads at most two batches concurrently and commits them in order", async () => {
    const node = await fencedNode((victim) => fill(victim, 6));
    const { successor, run } = setUpRecovery(node, { batchBytes: 1 });
    let inFlight = 0;
    let inFlightMax = 0;
    const create = node.store.create.bind(node.store);
    node.store.create = async (key, bytes) => {
      const isData = key.includes("/data/");
      if (isData) inFlightMax = Math.max(inFlightMax, ++inFlight);
      await Bun.sleep(isData ? 5 : 0);
      if (isData) inFlight -= 1;
      return create(key, bytes);
    };
    await run();
    expect(inFlightMax).toBe(2);
    await expectServed(successor, 6);
  });

  test("resumes after an interruption without uploading any offset twice", async () => {
    const node = await fencedNode((victim) => fill(victim, 10));
    let commits = 0;
    const abort = new AbortController();
    const first = setUpRecovery(node, { batchBytes: 1 });
    const { propose } = node.metadata;
    node.metadata.propose = (command) => {
      if (command.type === "commit" && ++commits === 4) abort.abort();
      return propose.call(node.metadata, command);
    };
    expect(await codeOf(() => first.run(abort.signal))).toBe("unavailable");
    expect([stateOf(node), (node.metadata.view.registration(VICTIM)?.committedNumber ?? 0) >= 4]).toEqual(["fenced", true]);
    node.metadata.propose = propose;
    const second = setUpRecovery(node);
    await second.run();
    await expectServed(second.successor, 10);
    const records = [...node.metadata.view.objects()].reduce((sum, { summary }) => sum + (summary?.recordCount ?? 0), 0);
    expect(records).toBe(20);
  });

  test("stops reading the WAL once aborted", async () => {
    const node = await fencedNode((victim) => fill(victim, 40));
    const abort = new AbortController();
    const { successor, run } = setUpRecovery(node);
    const read = successor.wal.read.bind(successor.wal);
    let reads = 0;
    successor.wal.read = (registration, number) => {
      if (++reads === 10) abort.abort();
      return read(registration, number);
    };
    expect(await codeOf(() => run(abort.signal))).toBe("unavailable");
    expect(reads).toBe(10);
  });

  test("lets at most one of two concurrent recoveries succeed, and rejects the other's commit or end", async () => {
    const node = await fencedNode((victim) => fill(victim, 10));
    const [left, right] = [setUpRecovery(node, { batchBytes: 300 }), setUpRecovery(node, { batchBytes: 700 })];
    const codes = await Promise.all([left, right].map(({ run }) => codeOf(run)));
    expect(codes.filter((code) => code === null).length).toBeLessThanOrEqual(1);
    for (const code of codes) expect([null, "fenced_node"]).toContain(code);
    if (stateOf(node) === "fenced") await setUpRecovery(node).run();
    await expectServed(left.successor, 10);
  });

  test("waits after the tombstone, for the old owner's last responses, before ending the registration", async () => {
    const node = await fencedNode((victim) => fill(victim, 1));
    const { clock, run } = setUpRecovery(node);
    await run();
    expect(Math.max(...clock.waits)).toBe(RECOVERY_END_MS);
  });

  test("ends a registration that never wrote", async () => {
    const node = await fencedNode(async () => {});
    expect(await setUpRecovery(node).run()).toMatchObject({ segments: 0, bytes: 0 });
    expect(stateOf(node)).toBe("ended");
  });

  test("fails on a missing segment, names it and uploads nothing", async () => {
    const node = await fencedNode((victim) => fill(victim, 3));
    await node.wal.trim(VICTIM, 2);
    const error: unknown = await setUpRecovery(node)
      .run()
      .catch((thrown: unknown) => thrown);
    if (!(error instanceof PicoError)) throw new Error("the recovery did not fail");
    expect([error.code, error.message.includes("segment 1 ")]).toEqual(["corrupt", true]);
    expect([stateOf(node), [...node.metadata.view.objects()]]).toEqual(["fenced", []]);
  });

  test("continues a stream that this node owned earlier from its last owner's tail", async () => {
    const node = await fencedNode((victim) => fill(victim, 3));
    const { successor, run } = setUpRecovery(node);
    // A stale log from when this node owned the stream.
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
    successor.engine.cache.openLog(streamId, tail);
    await run();
    await expectServed(successor, 3);
  });
});
