import { describe, expect, spyOn, test } from "bun:test";
import type { RegistrationName } from "../../../../src/domain/identity/registration.ts";
import { PRODUCER_SLOTS_MIN, PROPOSAL_WAIT_MS } from "../../../../src/domain/limits.ts";
import { AMPLE_BUDGETS } from "../../../../src/domain/memory/memory-budgets.ts";
import { PRODUCER_MEMORY_BYTES, TailFold } from "../../../../src/engine/records/tail-fold.ts";
import type { TailState } from "../../../../src/engine/records/tail-state.ts";
import { emptyTailState } from "../../../../src/engine/records/tail-state-format.ts";
import { MemoryObjectStore } from "../../../../src/io/storage/memory-object-store.ts";
import { PicoError } from "../../../../src/lib/errors.ts";
import type { Command, ForkOrigin } from "../../../../src/metadata/commands/command.ts";
import { OPEN_GATE } from "../../../../src/services/streams/ownership-gate.ts";
import { ProducerMemory } from "../../../../src/services/streams/sessions/producer-memory.ts";
import type { StreamSession } from "../../../../src/services/streams/sessions/session.ts";
import {
  initialTailState,
  SESSION_IDLE_MS,
  SESSION_IDLE_MS_MIN,
  SessionTable,
} from "../../../../src/services/streams/sessions/session-table.ts";
import { codeOf } from "../../../support/code-of.ts";
import { gate } from "../../../support/gated-wal.ts";
import { ManualClock, quiet, settled } from "../../../support/manual-clock.ts";
import { collectedLog } from "../../../support/node-logs.ts";
import { record, TestNode, type TestNodeOptions } from "../../../support/test-node.ts";

const FIXTURE_SESSIONS_MAX = 300;
const OTHER: RegistrationName = { nodeId: 2, nodeEpoch: 1 };

/** A store whose reads can be held back, or made to fail. */
class SlowStore extends MemoryObjectStore {
  gate: Promise<void> | null = null;
  failure: Error | null = null;
  reads = 0;

  override async read(...args: Parameters<MemoryObjectStore["read"]>): Promise<Uint8Array | null> {
    this.reads += 1;
    await this.gate;
    if (this.failure !== null) throw this.failure;
    return super.read(...args);
  }
}

/** A separate session table on a node's engine. The node's own `Streams` is not used. */
class TableFixture {
  readonly opened: StreamSession[] = [];
  readonly dropped: StreamSession[] = [];
  readonly waitsEnded: StreamSession[] = [];
  readonly expired: StreamSession[] = [];
  readonly proposed: Command[] = [];
  catchUps = 0;
  onCatchUp: () => Promise<void> | void = () => {};
  /** Decides what happens to a stream that is due. */
  onExpire: (session: StreamSession) => Promise<boolean> | boolean = () => true;
  readonly table: SessionTable;

  private constructor(
    readonly node: TestNode,
    readonly clock: ManualClock,
    readonly store: SlowStore,
  ) {
    const isOwn = ({ nodeId }: RegistrationName) => nodeId === 1;
    this.table = new SessionTable(
      clock,
      node.metadata,
      node.engine,
      isOwn,
      () => true,
      OPEN_GATE,
      {
        opening: () => null,
        appended: () => {},
        opened: (session) => void this.opened.push(session),
        waitEnded: (session) => void this.waitsEnded.push(session),
        dropped: (session) => void this.dropped.push(session),
        expire: async (session) => {
          this.expired.push(session);
          return this.onExpire(session);
        },
      },
      new ProducerMemory(clock, collectedLog, AMPLE_BUDGETS.producersBytesMax),
      FIXTURE_SESSIONS_MAX,
    );
    const { metadata } = node;
    const { propose } = metadata;
    metadata.propose = (command) => {
      this.proposed.push(command);
      return propose.call(metadata, command);
    };
    metadata.catchUp = async () => {
      this.catchUps += 1;
      await this.onCatchUp();
    };
  }

  static async open(options: TestNodeOptions = {}): Promise<TableFixture> {
    const clock = new ManualClock();
    const store = new SlowStore(clock);
    return new TableFixture(await settled(new TestNode({ clock, store, ...options }).start(1)), clock, store);
  }

  async run(command: Command): Promise<void> {
    const outcome = await settled(this.node.metadata.propose(command).outcome);
    if (!outcome.applied) throw new Error(`${command.type} was rejected: ${outcome.code}`);
  }

  async create(name: string, changes: { readonly ttlSeconds?: bigint; readonly expiresAtMs?: number; readonly fork?: ForkOrigin } = {}) {
    const streamId = this.node.ids.take();
    const settings = { contentType: "text/plain", ttlSeconds: changes.ttlSeconds ?? null, expiresAtMs: changes.expiresAtMs ?? null };
    await this.run({ type: "create_stream", streamId, name, settings, isClosed: false, fork: changes.fork ?? null });
    return streamId;
  }

  /** Leaves the stream unowned. */
  release(streamId: number, deadlineMs: number | null = null): Promise<void> {
    return this.run({ type: "release_stream", streamId, deadlineMs, walNumber: 0 });
  }

  /** Runs a command as the other node. */
  async asOther(command: Command): Promise<void> {
    const self = this.node.metadata.registration;
    if (this.node.metadata.view.registration(OTHER) === null) this.node.metadata.register(OTHER);
    this.node.metadata.registration = OTHER;
    try {
      await this.run(command);
    } finally {
      this.node.metadata.registration = self;
    }
  }

  async ready(name: string): Promise<StreamSession> {
    return settled(this.table.ready(name));
  }

  codeOfReady(name: string): Promise<string | null> {
    return codeOf(() => this.ready(name));
  }

  append(session: StreamSession, body: string, close = false) {
    const request = { name: session.entry.name, close, producer: { producerId: "p", producerEpoch: 1n, seq: 0n } };
    return session.append({ ...request, records: [record(body)], matchTail: null, streamSeq: null, mimeType: null });
  }

  acquires(): number {
    return this.proposed.filter(({ type }) => type === "acquire_stream").length;
  }
}

describe("resolving a name", () => {
  test("that is not in the view gives not_found after one catch-up", async () => {
    const fixture = await TableFixture.open();
    expect(await fixture.codeOfReady("/a")).toBe("not_found");
    expect(fixture.catchUps).toBe(1);
    fixture.onCatchUp = async () => {
      await fixture.create("/a");
    };
    expect((await fixture.ready("/a")).entry.name).toBe("/a");
    expect(fixture.catchUps).toBe(2);
  });

  test("gives unavailable, not not_found, while the command log cannot be read", async () => {
    const fixture = await TableFixture.open();
    fixture.onCatchUp = () => Promise.reject(new PicoError("unavailable", "the database is down"));
    expect(await fixture.codeOfReady("/a")).toBe("unavailable");
  });

  test("of a deleted stream that forks need gives gone after one catch-up", async () => {
    const fixture = await TableFixture.open();
    const sourceId = await fixture.create("/a");
    await fixture.create("/f", { fork: { sourceId, sourceName: "/a", offset: 0, requestedOffset: 0, requestedSubOffset: 0 } });
    await fixture.run({ type: "delete_stream", streamId: sourceId });
    expect(await fixture.codeOfReady("/a")).toBe("gone");
    expect(fixture.catchUps).toBe(1);
    expect(fixture.table.size).toBe(0);
  });

  test("that another node has recreated gives the new stream", async () => {
    const fixture = await TableFixture.open();
    const sourceId = await fixture.create("/a");
    const forkId = await fixture.create("/f", {
      fork: { sourceId, sourceName: "/a", offset: 0, requestedOffset: 0, requestedSubOffset: 0 },
    });
    await fixture.run({ type: "delete_stream", streamId: sourceId });
    let streamId = 0;
    fixture.onCatchUp = async () => {
      await fixture.run({ type: "delete_stream", streamId: forkId });
      streamId = await fixture.create("/a");
    };
    expect(await fixture.ready("/a")).toMatchObject({ streamId });
  });

  test("of an open stream is synchronous and counts as a use, and a recreated name gives the new stream", async () => {
    const fixture = await TableFixture.open();
    await fixture.create("/a");
    const first = await fixture.ready("/a");
    await fixture.clock.advance(5000);
    expect(fixture.table.ready("/a")).toBe(first);
    expect(first.lastUsedMs).toBe(fixture.clock.monotonicMs());
    await fixture.run({ type: "delete_stream", streamId: first.streamId });
    const waiting = first.waiters.wait(0, 60_000, null, fixture.clock);
    fixture.table.remove(first, "deleted");
    expect(await settled(waiting)).toBe("deleted");
    expect(fixture.waitsEnded).toEqual([first]);
    await fixture.create("/a");
    const second = await fixture.ready("/a");
    expect(second.streamId).not.toBe(first.streamId);
    fixture.table.remove(first, "deleted");
    expect(fixture.table.byName("/a")).toBe(second);
    expect([...fixture.table.sessions()]).toEqual([second]);
  });
});

describe("opening a stream", () => {
  test("acquires and loads it once for any number of concurrent requests", async () => {
    const fixture = await TableFixture.open();
    const streamId = await fixture.create("/a");
    await settled(fixture.append(await fixture.ready("/a"), "x"));
    await settled(fixture.node.engine.uploadNow());
    await fixture.clock.advance(SESSION_IDLE_MS);
    fixture.table.sweep();
    await fixture.run({ type: "release_stream", streamId, deadlineMs: null, walNumber: fixture.node.engine.committedNumber });
    fixture.opened.length = 0;
    const sessions = Array.from({ length: 50 }, () => fixture.table.ready("/a"));
    expect(fixture.table.isNeeded(streamId)).toBe(true);
    const [first, ...others] = await settled(Promise.all(sessions));
    for (const other of others) expect(other).toBe(first as StreamSession);
    expect(fixture.acquires()).toBe(1);
    expect(fixture.opened).toEqual([first as StreamSession]);
    expect(fixture.store.reads).toBeLessThanOrEqual(3);
    expect(first?.info().nextOffset).toBe(1);
    expect(fixture.node.metadata.view.streamById(streamId)?.owner).toEqual({ nodeId: 1, nodeEpoch: 1 });
  });

  test("is rejected if another node owns it, it is in recovery, or it is being transferred to another node", async () => {
    const fixture = await TableFixture.open();
    const streamId = await fixture.create("/a");
    const moving = await fixture.create("/moving");
    await fixture.release(streamId);
    await fixture.asOther({ type: "acquire_stream", streamId });
    expect(await fixture.codeOfReady("/a")).toBe("unavailable");
    await fixture.run({ type: "start_transfer", streamId: moving, toNodeId: 2, deadlineMs: fixture.clock.nowMs() + 60_000 });
    await fixture.release(moving);
    expect(await fixture.codeOfReady("/moving")).toBe("unavailable");
    await fixture.run({ type: "fence", victim: OTHER });
    expect(await fixture.codeOfReady("/a")).toBe("unavailable");
    expect(fixture.table.size).toBe(0);
    await fixture.run({ type: "end", victim: OTHER, lastNumber: 0, successor: null });
    expect((await fixture.ready("/a")).streamId).toBe(streamId);
    expect((await fixture.ready("/moving")).streamId).toBe(moving);
  });

  test("that is past its deadline deletes it instead of acquiring it", async () => {
    const fixture = await TableFixture.open();
    const streamId = await fixture.create("/a", { ttlSeconds: 10n });
    await fixture.release(streamId, fixture.clock.nowMs() + 10_000);
    await fixture.clock.advance(10_000);
    expect(await fixture.codeOfReady("/a")).toBe("not_found");
    expect(fixture.node.metadata.view.streamById(streamId)).toBeNull();
  });

  test("waits a bounded time for the database, then withdraws an unsent acquire", async () => {
    const fixture = await TableFixture.open();
    const streamId = await fixture.create("/a");
    await fixture.release(streamId);
    fixture.node.metadata.hold();
    const codes = [0, 1].map(() => codeOf(() => fixture.table.ready("/a")));
    let isDone = false;
    void Promise.all(codes).then(() => {
      isDone = true;
    });
    await fixture.clock.advance(PROPOSAL_WAIT_MS - 1);
    expect(isDone).toBe(false);
    await fixture.clock.advance(1);
    expect(await settled(Promise.all(codes))).toEqual(["unavailable", "unavailable"]);
    fixture.node.metadata.release();
    await quiet();
    expect(fixture.node.metadata.view.streamById(streamId)?.owner).toBeNull();
    expect((await fixture.ready("/a")).streamId).toBe(streamId);
  });

  test("gives unavailable while the outcome of the acquire is unknown, because the request had no effect", async () => {
    const fixture = await TableFixture.open();
    await fixture.release(await fixture.create("/a"));
    fixture.node.metadata.hold("sent");
    const code = codeOf(() => fixture.table.ready("/a"));
    await fixture.clock.advance(PROPOSAL_WAIT_MS);
    expect(await settled(code)).toBe("unavailable");
    fixture.node.metadata.release();
    expect((await fixture.ready("/a")).entry.name).toBe("/a");
    expect(fixture.acquires()).toBe(1);
  });

  test("fails for all waiting requests if the store fails, and succeeds on the next attempt", async () => {
    const fixture = await TableFixture.open();
    const streamId = await fixture.create("/a");
    await settled(fixture.append(await fixture.ready("/a"), "x"));
    await settled(fixture.node.engine.uploadNow());
    await fixture.clock.advance(SESSION_IDLE_MS);
    fixture.table.sweep();
    fixture.store.failure = new PicoError("storage_failed", "the store is down");
    const codes = Array.from({ length: 3 }, () => fixture.codeOfReady("/a"));
    expect(await Promise.all(codes)).toEqual(["storage_failed", "storage_failed", "storage_failed"]);
    expect(fixture.table.size).toBe(0);
    expect(fixture.table.isNeeded(streamId)).toBe(false);
    fixture.store.failure = null;
    expect((await fixture.ready("/a")).info().nextOffset).toBe(1);
  });

  test("leaves no session if it is deleted or moved while its tail state is being read", async () => {
    for (const end of ["deleted", "kept", "moved"] as const) {
      const fixture = await TableFixture.open();
      const streamId = await fixture.create("/a");
      if (end === "kept")
        await fixture.create("/f", {
          fork: { sourceId: streamId, sourceName: "/a", offset: 0, requestedOffset: 0, requestedSubOffset: 0 },
        });
      await settled(fixture.append(await fixture.ready("/a"), "x"));
      await settled(fixture.node.engine.uploadNow());
      await fixture.clock.advance(SESSION_IDLE_MS);
      fixture.table.sweep();
      const reading = Promise.withResolvers<void>();
      fixture.store.gate = reading.promise;
      const code = codeOf(() => fixture.table.ready("/a"));
      await quiet();
      expect(fixture.table.isNeeded(streamId)).toBe(true);
      if (end === "moved") {
        await fixture.run({ type: "release_stream", streamId, deadlineMs: null, walNumber: 0 });
        await fixture.asOther({ type: "acquire_stream", streamId });
      } else await fixture.run({ type: "delete_stream", streamId });
      reading.resolve();
      expect(await settled(code)).toBe({ deleted: "not_found", kept: "gone", moved: "unavailable" }[end]);
      expect(fixture.table.size).toBe(0);
      expect(fixture.opened.length).toBe(1);
    }
  });

  test("restores its tail state, including producers and the closed flag, before and after the upload", async () => {
    for (const isUploaded of [false, true]) {
      const fixture = await TableFixture.open();
      await fixture.create("/a");
      const first = await fixture.ready("/a");
      await settled(fixture.append(first, "x", true));
      if (isUploaded) await settled(fixture.node.engine.uploadNow());
      fixture.table.remove(first, "moved");
      const again = await fixture.ready("/a");
      expect(again).not.toBe(first);
      expect(again.info()).toEqual(first.info());
      expect(again.isDurablyClosed).toBe(true);
      expect(again.producer("p")).toMatchObject({ lastSeq: 0n });
      expect(await settled(fixture.append(again, "x", true))).toMatchObject({ kind: "duplicate", nextOffset: 1 });
    }
  });
});

describe("a frozen session", () => {
  test("is served once it is unfrozen", async () => {
    const fixture = await TableFixture.open();
    await fixture.create("/a");
    const session = await fixture.ready("/a");
    const timers = fixture.clock.timerCount;
    const thaw = Promise.withResolvers<void>();
    session.freeze(thaw.promise);
    const ready = fixture.table.ready("/a");
    await fixture.clock.advance(PROPOSAL_WAIT_MS - 10);
    session.thaw(thaw.promise);
    thaw.resolve();
    expect(await settled(ready)).toBe(session);
    expect(fixture.clock.timerCount).toBe(timers);
  });

  test("fails requests after the proposal timeout and leaves no timer", async () => {
    const fixture = await TableFixture.open();
    await fixture.create("/a");
    const session = await fixture.ready("/a");
    const timers = fixture.clock.timerCount;
    session.freeze(new Promise(() => {}));
    const code = codeOf(() => fixture.table.ready("/a"));
    await fixture.clock.advance(PROPOSAL_WAIT_MS);
    expect(await settled(code)).toBe("unavailable");
    expect(fixture.clock.timerCount).toBe(timers);
  });

  test("retains nothing from requests that timed out", async () => {
    const fixture = await TableFixture.open();
    await fixture.create("/a");
    const session = await fixture.ready("/a");
    const pending = new Promise<void>(() => {});
    const reactions = spyOn(pending, "then");
    session.freeze(pending);
    for (let round = 0; round < 5; round++) {
      const code = codeOf(() => fixture.table.ready("/a"));
      await fixture.clock.advance(PROPOSAL_WAIT_MS);
      expect(await settled(code)).toBe("unavailable");
    }
    expect(reactions).toHaveBeenCalledTimes(1);
  });
});

describe("a deadline", () => {
  test("is due from its exact millisecond by the database's clock, while that is steady", async () => {
    const fixture = await TableFixture.open();
    await fixture.create("/a");
    const session = await fixture.ready("/a");
    expect(fixture.table.isDue(session)).toBe(false);
    session.extendDeadline(fixture.clock.nowMs() + 5000);
    await fixture.clock.advance(4999);
    expect(fixture.table.isDue(session)).toBe(false);
    expect(fixture.table.ready("/a")).toBe(session);
    await fixture.clock.advance(1);
    expect(fixture.table.isDue(session)).toBe(true);
    fixture.node.metadata.isDatabaseClockSteady = false;
    expect(fixture.table.isDue(session)).toBe(false);
    fixture.node.metadata.isDatabaseClockSteady = true;
    fixture.node.metadata.databaseOffsetMs = -1;
    expect(fixture.table.isDue(session)).toBe(false);
  });

  test("does not expire while a read waits if it is sliding, but does if it is fixed", async () => {
    const fixture = await TableFixture.open();
    // A sliding deadline is never earlier than one TTL after the node started.
    await fixture.clock.advance(10_000);
    await fixture.create("/sliding", { ttlSeconds: 10n });
    await fixture.create("/absolute", { expiresAtMs: fixture.clock.nowMs() + 10_000 });
    const due: boolean[] = [];
    for (const name of ["/sliding", "/absolute"]) {
      const session = await fixture.ready(name);
      session.extendDeadline(fixture.clock.nowMs());
      const stop = new AbortController();
      const waiting = session.waiters.wait(0, 1_000_000, stop.signal, fixture.clock);
      due.push(fixture.table.isDue(session));
      stop.abort();
      await waiting;
      expect(fixture.table.isDue(session)).toBe(true);
    }
    expect(due).toEqual([false, true]);
  });

  test("that has passed triggers an expiry, and the stream is served only if that finds it not due", async () => {
    const fixture = await TableFixture.open();
    const streamId = await fixture.create("/a");
    const session = await fixture.ready("/a");
    session.extendDeadline(fixture.clock.nowMs());
    expect(await fixture.ready("/a")).toBe(session);
    fixture.onExpire = () => false;
    expect(await fixture.codeOfReady("/a")).toBe("unavailable");
    fixture.onExpire = async () => {
      await fixture.run({ type: "delete_stream", streamId });
      fixture.table.remove(session, "deleted");
      return false;
    };
    expect(await fixture.codeOfReady("/a")).toBe("not_found");
    expect(fixture.expired).toEqual([session, session, session]);
  });
});

describe("an expiry that fails immediately", () => {
  test("is attempted once per waiting request, even if another request has frozen the stream", async () => {
    const fixture = await TableFixture.open();
    await fixture.create("/a");
    const session = await fixture.ready("/a");
    session.extendDeadline(fixture.clock.nowMs());
    fixture.onExpire = () => {
      if (fixture.expired.length > 3) throw new Error("expiry was attempted again");
      const frozen = quiet().then(() => {
        session.thaw(frozen);
      });
      session.freeze(frozen);
      return false;
    };
    expect(await Promise.all([1, 2, 3].map(() => fixture.codeOfReady("/a")))).toEqual(Array(3).fill("unavailable"));
    expect(fixture.expired).toHaveLength(3);
  });
});

describe("a pending removal of a stream without a session", () => {
  test("prevents it from being opened until the command is applied, rejected or fails", async () => {
    for (const end of ["applied", "rejected", "failed"]) {
      const fixture = await TableFixture.open();
      const streamId = await fixture.create("/a");
      const removal = Promise.withResolvers<void>();
      fixture.table.withhold(streamId, removal.promise);
      const code = codeOf(() => fixture.table.ready("/a"));
      for (let turn = 0; turn < 5; turn++) await quiet();
      expect(fixture.table.isNeeded(streamId)).toBe(false);
      if (end === "applied") await fixture.run({ type: "delete_stream", streamId });
      if (end === "failed") removal.reject(new PicoError("unavailable", "withdrawn"));
      else removal.resolve();
      expect(await settled(code)).toBe(end === "applied" ? "not_found" : null);
      expect(fixture.table.size).toBe(end === "applied" ? 0 : 1);
    }
  });

  test("fails requests after the proposal timeout, and two pending removals must both settle", async () => {
    for (const first of [0, 1]) {
      const fixture = await TableFixture.open();
      const streamId = await fixture.create("/a");
      const removals = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
      for (const { promise } of removals) fixture.table.withhold(streamId, promise);
      removals[first]?.reject(new PicoError("unavailable", "withdrawn"));
      await quiet();
      expect([first, fixture.table.isWithheld(streamId)]).toEqual([first, true]);
      const code = codeOf(() => fixture.table.ready("/a"));
      await fixture.clock.advance(PROPOSAL_WAIT_MS - 1);
      expect([first, fixture.table.size]).toEqual([first, 0]);
      await fixture.clock.advance(1);
      expect(await settled(code)).toBe("unavailable");
      removals[1 - first]?.resolve();
      await settled(fixture.ready("/a"));
      expect(fixture.table.isWithheld(streamId)).toBe(false);
    }
  });
});

describe("a sweep", () => {
  /** Opens a just-used session with one uploaded record. */
  async function used(options: TestNodeOptions = {}) {
    const fixture = await TableFixture.open(options);
    await fixture.create("/a");
    const session = await fixture.ready("/a");
    await settled(fixture.append(session, "x"));
    await settled(fixture.node.engine.uploadNow());
    session.lastUsedMs = fixture.clock.monotonicMs();
    return { fixture, session };
  }

  test("drops a session and its log exactly at the idle timeout", async () => {
    const { fixture, session } = await used();
    await fixture.clock.advance(SESSION_IDLE_MS - 1);
    fixture.table.sweep();
    expect(fixture.table.size).toBe(1);
    await fixture.clock.advance(1);
    fixture.table.sweep();
    expect(fixture.table.size).toBe(0);
    expect(fixture.table.byName("/a")).toBeUndefined();
    expect(fixture.dropped).toEqual([session]);
    expect(fixture.node.engine.cache.streamCount).toBe(0);
    expect(fixture.node.metadata.view.streamByName("/a")?.owner).toEqual({ nodeId: 1, nodeEpoch: 1 });
  });

  test("keeps a session that has a waiter, is frozen or was used recently", async () => {
    const { fixture, session } = await used();
    await fixture.clock.advance(SESSION_IDLE_MS);
    const stop = new AbortController();
    const waiting = session.waiters.wait(1, 1_000_000, stop.signal, fixture.clock);
    fixture.table.sweep();
    expect(fixture.table.size).toBe(1);
    stop.abort();
    await waiting;
    const decided = Promise.resolve();
    session.freeze(decided);
    fixture.table.sweep();
    expect(fixture.table.size).toBe(1);
    session.thaw(decided);
    void fixture.table.ready("/a");
    fixture.table.sweep();
    expect(fixture.table.size).toBe(1);
    await fixture.clock.advance(SESSION_IDLE_MS);
    fixture.table.sweep();
    expect(fixture.table.size).toBe(0);
  });

  test("keeps a session whose last entry is not yet durable or not yet uploaded", async () => {
    const gated = gate();
    const { fixture, session } = await used({ wal: gated.wal });
    await fixture.clock.advance(SESSION_IDLE_MS);
    gated.gated().hold();
    const request = { name: "/a", close: false, producer: null, matchTail: null, streamSeq: null, mimeType: null };
    const appended = session.append({ ...request, records: [record("y")] });
    await quiet();
    expect(fixture.table.canDrop(session)).toBe(false);
    fixture.table.sweep();
    gated.gated().release();
    await settled(appended);
    expect(fixture.table.canDrop(session)).toBe(false);
    fixture.table.sweep();
    expect(fixture.table.size).toBe(1);
    await settled(fixture.node.engine.uploadNow());
    expect(fixture.table.canDrop(session)).toBe(true);
    fixture.table.sweep();
    expect(fixture.table.size).toBe(0);
    expect((await fixture.ready("/a")).info().nextOffset).toBe(2);
  });

  test("drops all idle sessions and keeps the others", async () => {
    const fixture = await TableFixture.open();
    for (let at = 0; at < 40; at++) {
      await fixture.create(`/${at}`);
      await fixture.ready(`/${at}`);
    }
    await fixture.clock.advance(SESSION_IDLE_MS);
    for (let at = 0; at < 40; at += 3) void fixture.table.ready(`/${at}`);
    fixture.table.sweep();
    expect(Array.from(fixture.table.sessions(), ({ entry }) => Number(entry.name.slice(1)) % 3)).toEqual(Array(14).fill(0));
    expect(fixture.dropped.length).toBe(26);
  });
});

describe("opening a session", () => {
  test("needs no wait once the tail state is in the block cache", async () => {
    const fixture = await TableFixture.open();
    for (const name of ["/a", "/b"]) {
      await fixture.create(name);
      await settled(fixture.append(await fixture.ready(name), "x"));
    }
    await settled(fixture.node.engine.uploadNow());
    await fixture.clock.advance(SESSION_IDLE_MS);
    fixture.table.sweep();
    const first = fixture.table.ready("/a");
    expect(first).toBeInstanceOf(Promise);
    await settled(first);
    expect(fixture.table.ready("/b")).toMatchObject({ nextOffset: 1 });
  });
});

describe("a full table", () => {
  /** Creates and opens `count` streams. */
  async function openMore(fixture: TableFixture, count: number): Promise<void> {
    for (let opened = 0; opened < count; opened++) {
      const name = `/more/${fixture.opened.length}`;
      await fixture.create(name);
      await fixture.ready(name);
    }
  }

  test("grows while its sessions are busy, and shrinks to its limit when they are idle", async () => {
    const fixture = await TableFixture.open();
    await openMore(fixture, FIXTURE_SESSIONS_MAX + 30);
    expect(fixture.dropped).toEqual([]);
    await fixture.clock.advance(SESSION_IDLE_MS_MIN);
    await openMore(fixture, 30);
    expect(fixture.table.size).toBe(FIXTURE_SESSIONS_MAX);
  });

  test("drops a session that is not uploaded, and reopens it with its tail and producers", async () => {
    const fixture = await TableFixture.open();
    await fixture.create("/a");
    await settled(fixture.append(await fixture.ready("/a"), "x"));
    await fixture.clock.advance(SESSION_IDLE_MS_MIN);
    await openMore(fixture, FIXTURE_SESSIONS_MAX);
    expect([fixture.table.byName("/a"), fixture.node.engine.committedNumber]).toEqual([undefined, 0]);
    const session = await fixture.ready("/a");
    expect(await settled(fixture.append(session, "x"))).toMatchObject({ kind: "duplicate", nextOffset: 1 });
    const request = { name: "/a", close: false, producer: null, matchTail: null, streamSeq: null, mimeType: null };
    await settled(session.append({ ...request, records: [record("y")] }));
    await settled(fixture.node.engine.uploadNow());
    const stored = await settled(fixture.node.engine.committedTailState(session.streamId));
    expect([stored?.nextOffset, stored?.producers.size]).toEqual([2, 1]);
  });

  test("keeps the session of a closed stream until the metadata has the close, which lists would otherwise lose", async () => {
    const fixture = await TableFixture.open();
    const streamId = await fixture.create("/a");
    await settled(fixture.append(await fixture.ready("/a"), "x", true));
    const state = () => [fixture.table.isNeeded(streamId), fixture.node.metadata.view.streamById(streamId)?.isClosed];
    await fixture.clock.advance(SESSION_IDLE_MS_MIN);
    await openMore(fixture, FIXTURE_SESSIONS_MAX);
    expect(state()).toEqual([true, false]);
    await settled(fixture.node.engine.uploadNow());
    await fixture.clock.advance(SESSION_IDLE_MS_MIN);
    await openMore(fixture, 2 * FIXTURE_SESSIONS_MAX);
    expect(state()).toEqual([false, true]);
  });

  test("keeps sessions that have a waiter, are frozen or have an append in flight", async () => {
    const gated = gate();
    const fixture = await TableFixture.open({ wal: gated.wal });
    for (const name of ["/waited", "/frozen", "/writing", "/idle"]) await fixture.create(name);
    const stop = new AbortController();
    const waiting = (await fixture.ready("/waited")).waiters.wait(0, 1_000_000, stop.signal, fixture.clock);
    (await fixture.ready("/frozen")).freeze(Promise.resolve());
    gated.gated().hold();
    const appended = fixture.append(await fixture.ready("/writing"), "x");
    await fixture.ready("/idle");
    await fixture.clock.advance(SESSION_IDLE_MS_MIN);
    await openMore(fixture, FIXTURE_SESSIONS_MAX);
    expect(fixture.dropped.map(({ entry }) => entry.name)).toEqual(["/idle"]);
    stop.abort();
    gated.gated().release();
    await settled(Promise.all([waiting, appended]));
  });
});

describe("a stream's initial tail state", () => {
  test("is empty, except that a fork has its offset and the timestamp of its last inherited record", async () => {
    const fixture = await TableFixture.open();
    const sourceId = await fixture.create("/a");
    const source = await fixture.ready("/a");
    for (const at of [0, 1, 2]) {
      const request = { name: "/a", close: false, producer: null, matchTail: null, streamSeq: "s", mimeType: null };
      await settled(source.append({ ...request, streamSeq: `s${at}`, records: [record("x")] }));
      await fixture.clock.advance(1000);
    }
    const firstMs = fixture.clock.nowMs() - 3000;
    const { engine, metadata } = fixture.node;
    expect(await initialTailState(engine, source.entry)).toMatchObject({ nextOffset: 0, lastTimestampMs: 0, changeNumber: 0 });
    for (const offset of [0, 1, 3]) {
      const fork = { sourceId, sourceName: "/a", offset, requestedOffset: offset, requestedSubOffset: 0 };
      const streamId = await fixture.create(`/fork-${offset}`, { fork });
      const entry = metadata.view.streamById(streamId);
      if (entry === null) throw new Error("no fork");
      const lastTimestampMs = offset === 0 ? 0 : firstMs + (offset - 1) * 1000;
      expect(await settled(initialTailState(engine, entry))).toMatchObject({ nextOffset: offset, lastTimestampMs, streamSeq: null });
      expect((await fixture.ready(`/fork-${offset}`)).nextOffset).toBe(offset);
    }
  });
});

describe("sessions with many producers", () => {
  const fitting = Math.floor(AMPLE_BUDGETS.producersBytesMax / (PRODUCER_SLOTS_MIN * PRODUCER_MEMORY_BYTES));

  /** Creates `count` streams named `/0` and up, each at the producer limit, and opens `/small`, which has no producers. */
  async function filled(count: number) {
    const fixture = await TableFixture.open();
    await fixture.create("/small");
    const small = await fixture.ready("/small");
    const producers = new Map(
      Array.from({ length: PRODUCER_SLOTS_MIN }, (_, i) => [`p${i}`, { producerEpoch: 0n, lastSeq: 0n, lastUsedMs: 0 }]),
    );
    for (let at = 0; at < count; at++) await fixture.create(`/${at}`);
    const tailState = spyOn(fixture.node.engine, "cachedTailState").mockReturnValue({ ...emptyTailState(), producers });
    return { fixture, small, tailState };
  }

  test("are dropped oldest first when over the producer budget, while other sessions stay", async () => {
    const { fixture, small } = await filled(fitting * 2);
    for (let at = 0; at < fitting * 2; at++) {
      await fixture.ready(`/${at}`);
      await fixture.clock.advance(SESSION_IDLE_MS_MIN / 10);
    }
    expect(fixture.table.size).toBe(fitting + 1);
    expect(fixture.dropped.map(({ entry }) => entry.name)).toEqual(Array.from({ length: fitting }, (_, at) => `/${at}`));
    expect(fixture.table.byName("/small")).toBe(small);
  });

  test("stay open over the budget while all are in use", async () => {
    const { fixture } = await filled(fitting + 1);
    const stop = new AbortController();
    const waiting = [];
    for (let at = 0; at <= fitting; at++) waiting.push((await fixture.ready(`/${at}`)).waiters.wait(1, 1e9, stop.signal, fixture.clock));
    await fixture.clock.advance(SESSION_IDLE_MS_MIN);
    fixture.table.sweep();
    expect(fixture.dropped).toEqual([]);
    stop.abort();
    await Promise.all(waiting);
    fixture.table.sweep();
    expect(fixture.dropped.map(({ entry }) => entry.name)).toEqual(["/0"]);
  });

  test("count towards the budget even if they gained their producers after opening", async () => {
    const { fixture, tailState } = await filled(fitting + 1);
    const { producers } = tailState(0) as TailState;
    for (let at = 0; at <= fitting; at++) {
      tailState.mockReturnValueOnce(emptyTailState());
      const session = await fixture.ready(`/${at}`);
      Object.defineProperty(session, "tail", { value: new TailFold({ ...emptyTailState(), producers }) });
    }
    await fixture.clock.advance(SESSION_IDLE_MS_MIN);
    fixture.table.sweep();
    expect(fixture.dropped.map(({ entry }) => entry.name)).toEqual(["/0"]);
  });
});
