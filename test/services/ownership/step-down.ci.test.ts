/** Nodes that share a database and a store, each through a link that can be cut, black-holed or slowed. */
import { afterEach, describe, expect, test } from "bun:test";
import { ObjectWal } from "../../../src/engine/wal/stores/object.ts";
import type { WalStore } from "../../../src/engine/wal/wal-store.ts";
import { MemoryObjectStore } from "../../../src/io/storage/memory-object-store.ts";
import type { ObjectStore } from "../../../src/io/storage/object-store.ts";
import { type Clock, sleep } from "../../../src/lib/clock.ts";
import { messageOf, PicoError } from "../../../src/lib/errors.ts";
import { describeReadiness } from "../../../src/node/admin/service/admin-service.ts";
import type { NodeCore } from "../../../src/node/core/node-core.ts";
import type { NodeCoreSettings } from "../../../src/node/core/options.ts";
import { codeOf } from "../../support/code-of.ts";
import { NO_ADDRESSES } from "../../support/core-settings.ts";
import { ManualClock, settled } from "../../support/manual-clock.ts";
import { noted } from "../../support/noted-log.ts";
import { record } from "../../support/test-node.ts";
import { append, bodies, create, NodeGroup, nameOf, ownerOf } from "./node-group.ts";

const RESUME_MS_MAX = 20_000;
const CALL_TIMEOUT_MS = 30_000;

type Fault = "refused" | "black-holed" | "read-only" | "responses lost";

/** One node's path to a store. */
class Link {
  fault: Fault | null = null;
  latencyMs = 0;
  callCount = 0;
  readonly store: ObjectStore;

  constructor(
    private readonly clock: Clock,
    target: ObjectStore,
  ) {
    this.store = new Proxy(target, {
      get: (_, name) => {
        const member: unknown = Reflect.get(target, name);
        if (typeof member !== "function") return member;
        return (...args: unknown[]) => this.#call(name === "create" || name === "delete", () => member.apply(target, args));
      },
    });
  }

  async #call(isWrite: boolean, send: () => Promise<unknown>): Promise<unknown> {
    const { fault, latencyMs } = this;
    this.callCount += 1;
    if (fault === "refused") throw new PicoError("storage_failed", "connection refused");
    if (fault === "read-only" && isWrite) throw new PicoError("storage_failed", "403 AccessDenied");
    if (fault === "black-holed") await sleep(this.clock, CALL_TIMEOUT_MS);
    if (fault === "responses lost") await send();
    if (fault === "black-holed" || fault === "responses lost") {
      throw new PicoError(isWrite ? "unknown_outcome" : "storage_failed", "no response");
    }
    const result = await send();
    if (latencyMs > 0) await sleep(this.clock, latencyMs);
    return result;
  }
}

interface Member {
  readonly core: NodeCore;
  readonly link: Link;
  /** The error with which the node stopped, or null while it runs. */
  error: unknown;
}

let group: NodeGroup;
afterEach(() => group[Symbol.dispose]());

/** Node n owns the stream `/n`, which holds one record. */
async function start(count: number, walOf = walInStore, changes: Partial<NodeCoreSettings> = {}): Promise<Member[]> {
  const members: Member[] = [];
  for (let nodeId = 1; nodeId <= count; nodeId++) {
    const link = new Link(group.clock, group.store);
    const core = await group.open(nodeId, changes, walOf(link), link.store);
    await settled(core.start(NO_ADDRESSES));
    await create(core, `/${nodeId}`, ["first"]);
    const member: Member = { core, link, error: null };
    void core.failed.then((error) => {
      member.error = error;
    });
    members.push(member);
    await group.clock.advance(300);
  }
  await group.clock.advance(2000);
  return members;
}

async function three(walOf = walInStore, changes: Partial<NodeCoreSettings> = {}, log = noted().log): Promise<[Member, Member, Member]> {
  group = new NodeGroup();
  group.log = log;
  return (await start(3, walOf, changes)) as [Member, Member, Member];
}

function walInStore(link: Link): WalStore {
  return new ObjectWal(link.store, "c");
}

/** A WAL that does not depend on the object store. */
function walElsewhere(kind: WalStore["kind"]): () => WalStore {
  const segments = new MemoryObjectStore(new ManualClock());
  return () => {
    const wal = new ObjectWal(segments, "c");
    return new Proxy({} as WalStore, {
      get: (_, name) => {
        const member: unknown = name === "kind" ? kind : name === "objects" ? undefined : Reflect.get(wal, name);
        return typeof member === "function" ? member.bind(wal) : member;
      },
    });
  };
}

const SECOND = { producer: { producerId: "p", producerEpoch: 0n, seq: 0n } };

/** Sends the record `second` without waiting for the response. */
function sendSecond({ core }: Member): void {
  const request = { name: `/${nameOf(core).nodeId}`, close: false, matchTail: null, streamSeq: null, mimeType: null, ...SECOND };
  void codeOf(() => core.streams.append({ ...request, records: [record("second")] }));
}

function readiness({ core }: Member) {
  return describeReadiness({ settings: { nodeId: 0 }, core: () => core, isServing: () => true });
}

function untilOwned({ core }: Member, names: readonly string[]): Promise<void> {
  const isOwned = (name: string) => ownerOf(core, name) === nameOf(core).nodeId;
  return group.until(`node ${nameOf(core).nodeId} owns ${names.join()}`, () => names.every(isOwned), RESUME_MS_MAX);
}

/** Advances time, and fails if a node stops or is not ready at any moment. */
async function expectAllReadyFor(members: readonly Member[], durationMs: number): Promise<void> {
  for (let ms = 0; ms < durationMs; ms += 500) {
    await group.clock.advance(500);
    expect(members.map((member) => readiness(member).phase)).toEqual(members.map(() => "serving"));
  }
}

async function expectNoCalls(members: readonly Member[]): Promise<void> {
  const counts = () => members.map(({ link }) => link.callCount);
  const before = counts();
  await group.clock.advance(20_000);
  expect(counts()).toEqual(before);
}

async function probeKeys(): Promise<string[]> {
  return (await group.store.list("c/probe/", { after: null, limit: 1000 })).objects.map(({ key }) => key);
}

describe("a node that alone loses the store", () => {
  test.each<Fault>(["refused", "black-holed", "read-only", "responses lost"])(
    "steps down in time, and a retried append is stored once (%s)",
    async (fault) => {
      const [victim, successor, other] = await three();
      expect(victim.core.metadata.isLeaseHeld).toBe(true);
      victim.link.fault = fault;
      sendSecond(victim);
      await untilOwned(successor, ["/1"]);
      await append(successor.core, "/1", "second", SECOND);
      await append(successor.core, "/1", "third");
      expect(await bodies(successor.core, "/1")).toEqual(["first", "second", "third"]);
      expect(messageOf(victim.error)).toMatch(/cannot write to .* steps down .* Remedy: /);
      expect([successor.error, other.error]).toEqual([null, null]);
      await group.until("the lease has moved", () => successor.core.metadata.isLeaseHeld || other.core.metadata.isLeaseHeld, 10_000);
    },
  );

  test("does not wait for its failover timeout, and stops trusting its last heartbeat", async () => {
    const [victim, successor] = await three(walInStore, { failoverTimeoutMs: 60_000 });
    victim.link.fault = "refused";
    sendSecond(victim);
    await untilOwned(successor, ["/1"]);
    expect(victim.core.gate.isOpen).toBe(false);
  });

  test("is not ready, takes no streams and logs the remedy, and recovers if the store returns in time", async () => {
    const { log, lines } = noted();
    const members = await three(walInStore, {}, log);
    const [victim, peer] = members;
    victim.link.fault = "read-only";
    sendSecond(victim);
    await group.until("the node is not ready", () => !readiness(victim).ready, 10_000);
    expect(readiness(victim).phase).toBe("cut_off");
    expect(readiness(peer).ready).toBe(true);
    expect(peer.core.liveness.takesStreams(nameOf(victim.core))).toBe(false);
    expect(await codeOf(() => create(victim.core, "/new"))).toBe("unavailable");
    expect(lines.filter(({ text }) => text.includes("another node can")).map(({ fields }) => fields)).toEqual([
      { peer: expect.any(String), cause: expect.stringContaining("403 AccessDenied"), remedy: expect.stringContaining("pico doctor") },
    ]);
    victim.link.fault = null;
    await group.clock.advance(1500);
    await expectAllReadyFor(members, 15_000);
    expect(await bodies(victim.core, "/1")).toEqual(["first", "second"]);
  });

  test("steps down if only its reads fail, because its streams are not in memory", async () => {
    const [victim, successor, other] = await three();
    await settled(other.core.stop());
    await group.clock.advance(1000);
    victim.link.fault = "black-holed";
    void codeOf(() => victim.core.streams.head("/3"));
    await untilOwned(successor, ["/1", "/3"]);
    expect(await bodies(successor.core, "/3")).toEqual(["first"]);
  });

  test("steps down once an upload fails, if its WAL is in Postgres", async () => {
    const [victim, successor] = await three(walElsewhere("postgres"));
    victim.link.fault = "black-holed";
    await append(victim.core, "/1", "second");
    void codeOf(() => victim.core.engine.uploadNow());
    await untilOwned(successor, ["/1"]);
    expect(await bodies(successor.core, "/1")).toEqual(["first", "second"]);
  });

  test("keeps a WAL on its own disk and accepts appends, but is not ready", async () => {
    const members = await three(walElsewhere("local"));
    const [victim] = members;
    victim.link.fault = "refused";
    void codeOf(() => victim.core.engine.uploadNow());
    await group.clock.advance(40_000);
    expect(readiness(victim)).toMatchObject({ ready: false, phase: "cut_off" });
    await append(victim.core, "/1", "second");
    victim.link.fault = null;
    await group.until("the node is ready", () => readiness(victim).ready, 2000);
    expect(await bodies(victim.core, "/1")).toEqual(["first", "second"]);
  });

  test("no longer makes its peers probe once it has died", async () => {
    const [victim, ...peers] = await three(walElsewhere("local"));
    victim.link.fault = "refused";
    void codeOf(() => victim.core.engine.uploadNow());
    await group.clock.advance(10_000);
    victim.core.abandon();
    await group.clock.advance(10_000);
    await expectNoCalls(peers);
  });

  test("stays if the outage is brief, and leaves no probe in the store", async () => {
    const members = await three();
    const [victim] = members;
    victim.link.fault = "responses lost";
    sendSecond(victim);
    await expectAllReadyFor(members, 4000);
    expect(await probeKeys()).not.toEqual([]);
    victim.link.fault = null;
    await expectAllReadyFor(members, 15_000);
    expect(await probeKeys()).toEqual([]);
    await expectNoCalls(members);
  });

  test("stays ready if it has no peers, and sends no probe", async () => {
    group = new NodeGroup();
    const members = await start(1);
    for (const member of members) {
      member.link.fault = "responses lost";
      sendSecond(member);
    }
    await expectAllReadyFor(members, 30_000);
    expect(await probeKeys()).toEqual([]);
  });

  test("stays ready if its peers run a version that does not probe", async () => {
    const members = await three();
    const [victim, ...peers] = members;
    for (const { core } of peers) {
      const { isStoreFailing: _failing, storeWriteCount: _count, ...load } = core.load;
      Object.defineProperty(core, "load", { value: load });
    }
    victim.link.fault = "refused";
    sendSecond(victim);
    await expectAllReadyFor(members, 30_000);
  });
});

test.each([true, false])("if two of three nodes lose the store, the third takes over both (the second is idle: %p)", async (isIdle) => {
  const [first, second, third] = await three();
  first.link.fault = "black-holed";
  second.link.fault = "black-holed";
  sendSecond(first);
  if (!isIdle) sendSecond(second);
  await untilOwned(third, isIdle ? ["/1"] : ["/1", "/2"]);
  await untilOwned(third, ["/2"]);
  expect([await bodies(third.core, "/1"), await bodies(third.core, "/2")]).toEqual([["first"], ["first"]]);
});

describe("no node steps down", () => {
  test.each<Fault>(["refused", "black-holed"])("if all lose the store and get it back at different moments (%s)", async (fault) => {
    const members = await three();
    for (const { link } of members) link.fault = fault;
    sendSecond(members[0]);
    await expectAllReadyFor(members, 60_000);
    expect(await bodies(members[0].core, "/1")).toEqual(["first"]);
    for (const { link } of members.toReversed()) {
      link.fault = null;
      await group.clock.advance(2500);
    }
    await expectAllReadyFor(members, CALL_TIMEOUT_MS + 2000);
    expect(await bodies(members[0].core, "/1")).toEqual(["first", "second"]);
  });

  test("if its peers lose the store a few seconds later", async () => {
    const members = await three();
    members[0].link.fault = "refused";
    sendSecond(members[0]);
    await group.clock.advance(8000);
    for (const { link } of members) link.fault = "refused";
    await group.clock.advance(6000);
    await expectAllReadyFor(members, 30_000);
  });

  test.each([
    { who: "one node", count: 1, latencyMs: 5000 },
    { who: "all nodes", count: 3, latencyMs: 2500 },
    { who: "all nodes", count: 3, latencyMs: 12_000 },
  ])("if the store takes $latencyMs ms for $who, and the probes end with the load", async ({ count, latencyMs }) => {
    const members = await three();
    for (const { link } of members.slice(0, count)) link.latencyMs = latencyMs;
    sendSecond(members[0]);
    await group.clock.advance(70_000);
    expect(members.map(({ error }) => error)).toEqual([null, null, null]);
    expect(await bodies(members[0].core, "/1")).toEqual(["first", "second"]);
    await expectNoCalls(members);
  });

  test("and none sends the store a request while the cluster is idle", async () => {
    await expectNoCalls(await three());
  });
});
