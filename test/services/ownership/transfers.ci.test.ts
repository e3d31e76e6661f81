import { expect, test } from "bun:test";
import { ObjectWal } from "../../../src/engine/wal/stores/object.ts";
import { MemoryObjectStore } from "../../../src/io/storage/memory-object-store.ts";
import { PicoError } from "../../../src/lib/errors.ts";
import { SESSION_IDLE_MS } from "../../../src/services/streams/sessions/session-table.ts";
import { codeOf } from "../../support/code-of.ts";
import { NO_ADDRESSES } from "../../support/core-settings.ts";
import { failure } from "../../support/faulty-store.ts";
import { GatedWal } from "../../support/gated-wal.ts";
import { holdUpload } from "../../support/held-upload.ts";
import { quiet, settled } from "../../support/manual-clock.ts";
import { append, bodies, create, entryOf, NodeGroup, nameOf, ownerOf, preventHandOvers, propose, startTransfer } from "./node-group.ts";

const TEST_MS = 60_000;

/** Rejects data objects while `isFull` is set. WAL writes still succeed. */
class FullStore extends MemoryObjectStore {
  isFull = false;
  override create(...parameters: Parameters<MemoryObjectStore["create"]>): ReturnType<MemoryObjectStore["create"]> {
    if (this.isFull && parameters[0].includes("/data/")) return Promise.reject(new PicoError("storage_failed", "no response"));
    return super.create(...parameters);
  }
}

test(
  "a transferred stream continues at its target with all its records, and leaves no session at the previous owner",
  async () => {
    using group = new NodeGroup();
    const first = await group.start(1);
    const second = await group.start(2);
    await create(first, "/a", ["a0"]);
    await append(first, "/a", "a1");
    await group.until("node 2 sees the stream", () => second.metadata.view.streamByName("/a") !== null);
    expect((await startTransfer(second, "/a", 2)).applied).toBe(true);
    await group.until("node 2 owns the stream", () => ownerOf(first, "/a") === 2);
    expect(entryOf(first, "/a")).toMatchObject({ transfer: null, streamEpoch: 2 });
    expect(first.streams.sessionCount).toBe(0);
    expect(await codeOf(() => append(first, "/a", "x"))).toBe("unavailable");
    await append(second, "/a", "a2");
    expect(await bodies(second, "/a")).toEqual(["a0", "a1", "a2"]);
  },
  TEST_MS,
);

test(
  "a stream that moves back includes the records appended elsewhere, although older ones are still cached",
  async () => {
    using group = new NodeGroup();
    const first = await group.start(1);
    const second = await group.start(2);
    await create(first, "/a", ["a0"]);
    const expected = ["a0"];
    let at = 1;
    for (const [from, to, toId] of [
      [first, second, 2],
      [second, first, 1],
      [first, second, 2],
    ] as const) {
      await startTransfer(from, "/a", toId);
      await group.until("it has moved", () => ownerOf(from, "/a") === toId && ownerOf(to, "/a") === toId);
      for (let count = 0; count < 3; count++) {
        const body = `a${at++}`;
        await append(to, "/a", body);
        expected.push(body);
      }
      expect(await bodies(to, "/a")).toEqual(expected);
    }
    expect([first.phase, second.phase]).toEqual(["serving", "serving"]);
  },
  TEST_MS,
);

test(
  "one WAL cut serves all pending transfers, whether or not the streams are in use",
  async () => {
    using group = new NodeGroup();
    const first = await group.start(1);
    const second = await group.start(2);
    const names = Array.from({ length: 300 }, (_, at) => `/s${at}`);
    await Promise.all(names.map((name, at) => create(first, name, at % 3 === 0 ? [] : [name])));
    await Promise.all(names.filter((_, at) => at % 3 === 1).map((name) => append(first, name, "more")));
    const before = first.engine.stats.uploads.uploadCount;
    await Promise.all(names.map((name) => startTransfer(first, name, 2)));
    await group.until("node 2 owns every stream", () => names.every((name) => ownerOf(first, name) === 2));
    expect(first.engine.stats.uploads.uploadCount - before).toBe(1);
    expect(await bodies(second, "/s1")).toEqual(["/s1", "more"]);
    expect(await bodies(second, "/s299")).toEqual(["/s299"]);
    expect(await bodies(second, "/s0")).toEqual([]);
  },
  TEST_MS,
);

test(
  "a continuously written stream is transferred with each acknowledged record stored once and in order",
  async () => {
    using group = new NodeGroup();
    const first = await group.start(1);
    const second = await group.start(2);
    await create(first, "/a");
    const acknowledged: string[] = [];
    let isOver = false;
    const writer = (async () => {
      for (let at = 0; !isOver; at++) {
        const body = `a${at}`;
        const producer = { producerId: "p", producerEpoch: 0n, seq: BigInt(at) };
        const request = { name: "/a", close: false, producer, matchTail: null, streamSeq: null, mimeType: null };
        const records = [{ key: null, headers: [], body: new TextEncoder().encode(body) }];
        for (let node = first, isAccepted = false; !isAccepted; node = node === first ? second : first) {
          isAccepted = await Promise.resolve()
            .then(() => node.streams.append({ ...request, records }))
            .then(
              () => true,
              () => false,
            );
          if (!isAccepted) await new Promise<void>((resolve) => group.clock.schedule(20, resolve));
        }
        acknowledged.push(body);
        await new Promise<void>((resolve) => group.clock.schedule(1, resolve));
      }
    })();
    await group.clock.advance(500);
    await startTransfer(first, "/a", 2);
    await group.until("node 2 owns the stream", () => ownerOf(second, "/a") === 2);
    const atMove = acknowledged.length;
    await group.until("the writer continues", () => acknowledged.length > atMove + 20);
    isOver = true;
    await group.until("the writer ends", () => true);
    await group.clock.advance(200);
    await writer;
    expect(await bodies(second, "/a")).toEqual(acknowledged);
  },
  TEST_MS,
);

test(
  "a fork or its source is transferred only after their shared records are uploaded",
  async () => {
    using group = new NodeGroup();
    const first = await group.start(1);
    const second = await group.start(2);
    await create(first, "/source", ["s0", "s1", "s2"]);
    const fork = { sourceName: "/source", offset: 2, subOffset: 0 };
    const request = { name: "/fork", contentType: null, ttlSeconds: null, expiresAtMs: null, isClosed: false, records: [], fork };
    await settled(first.streams.create(request));
    await startTransfer(first, "/fork", 2);
    await group.until("node 2 owns the fork", () => ownerOf(second, "/fork") === 2);
    expect(await bodies(second, "/fork")).toEqual(["s0", "s1"]);
    await append(second, "/fork", "f2");
    expect(await bodies(second, "/fork")).toEqual(["s0", "s1", "f2"]);
    await append(first, "/source", "s3");
    await startTransfer(first, "/source", 2);
    await group.until("node 2 owns the source", () => ownerOf(second, "/source") === 2);
    expect(await bodies(second, "/source")).toEqual(["s0", "s1", "s2", "s3"]);
  },
  TEST_MS,
);

test(
  "if uploads fail, the owner keeps serving the stream and the transfer ends at its deadline",
  async () => {
    let store: FullStore | undefined;
    using group = new NodeGroup((clock) => {
      store = new FullStore(clock);
      return store;
    });
    const first = await group.start(1);
    await group.start(2);
    await create(first, "/a", ["a0"]);
    if (store !== undefined) store.isFull = true;
    await startTransfer(first, "/a", 2, 5000);
    await group.clock.advance(2000);
    await append(first, "/a", "a1");
    await group.until("the transfer is over", () => entryOf(first, "/a").transfer === null);
    expect(ownerOf(first, "/a")).toBe(1);
    await append(first, "/a", "a2");
    expect(await bodies(first, "/a")).toEqual(["a0", "a1", "a2"]);
    if (store !== undefined) store.isFull = false;
    await group.clock.advance(5000);
    expect(first.phase).toBe("serving");
  },
  TEST_MS,
);

test(
  "a transfer preserves the deadline and notifies live readers that the stream moved",
  async () => {
    using group = new NodeGroup();
    const first = await group.start(1);
    const second = await group.start(2);
    await create(first, "/a", ["a0"], 100n);
    await group.clock.advance(30_000);
    await append(first, "/a", "a1");
    const { streamId } = entryOf(first, "/a");
    const deadlineMs = first.streams.inspect(streamId)?.deadlineMs ?? 0;
    const waiting = first.streams.wait(streamId, 2, 60_000, null);
    await startTransfer(first, "/a", 2);
    await group.until("node 2 owns the stream", () => ownerOf(second, "/a") === 2);
    expect(await settled(waiting)).toBe("moved");
    // Live readers renew a sliding deadline for as long as they wait.
    expect(entryOf(second, "/a").deadlineMs).toBeGreaterThanOrEqual(deadlineMs);
    await group.clock.advance(101_000);
    expect(first.metadata.view.streamByName("/a")).toBeNull();
  },
  TEST_MS,
);

test(
  "producer state moves with the stream, so the target detects a duplicate",
  async () => {
    using group = new NodeGroup();
    const first = await group.start(1);
    const second = await group.start(2);
    await create(first, "/a");
    const producer = { producerId: "p", producerEpoch: 0n, seq: 0n };
    await append(first, "/a", "a0", { producer });
    await startTransfer(first, "/a", 2);
    await group.until("node 2 owns the stream", () => ownerOf(second, "/a") === 2);
    expect(await append(second, "/a", "a0", { producer })).toMatchObject({ kind: "duplicate", nextOffset: 1 });
    expect(await bodies(second, "/a")).toEqual(["a0"]);
  },
  TEST_MS,
);

test(
  "a stream stays with its owner if the transfer's target is fenced",
  async () => {
    using group = new NodeGroup();
    const first = await group.start(1);
    const second = await group.start(2);
    await create(first, "/a", ["a0"]);
    second.abandon();
    await startTransfer(first, "/a", 2);
    await propose(first, { type: "fence", victim: { nodeId: 2, nodeEpoch: second.metadata.registration?.nodeEpoch ?? 0 } });
    await group.until("the transfer is over", () => entryOf(first, "/a").transfer === null);
    await append(first, "/a", "a1");
    expect(await bodies(first, "/a")).toEqual(["a0", "a1"]);
  },
  TEST_MS,
);

test.each(["moves in the end", "stays where it is"])(
  "a stream does not expire during a transfer that outlasts its TTL, and %s",
  async (end) => {
    let store: FullStore | undefined;
    using group = new NodeGroup((clock) => {
      store = new FullStore(clock);
      return store;
    });
    const first = await group.start(1);
    const second = await group.start(2);
    await create(first, "/a", ["a0"], 5n);
    if (store !== undefined) store.isFull = true;
    await group.clock.advance(3000);
    await startTransfer(first, "/a", 2, end === "moves in the end" ? 30_000 : 1800);
    if (end === "moves in the end") {
      await group.clock.advance(12_000);
      if (store !== undefined) store.isFull = false;
      await group.until("node 2 owns the stream", () => ownerOf(first, "/a") === 2 && ownerOf(second, "/a") === 2);
    } else await group.until("the transfer is over", () => entryOf(first, "/a").transfer === null);
    // A move keeps the 2 s that were left; a failed transfer renews the TTL.
    await group.clock.advance(end === "moves in the end" ? 1500 : 4500);
    const owner = end === "moves in the end" ? second : first;
    expect(await bodies(owner, "/a")).toEqual(["a0"]);
    await group.clock.advance(5500);
    expect(owner.metadata.view.streamByName("/a")).toBeNull();
  },
  TEST_MS,
);

test(
  "a stream that is not in use keeps its deadline at the target",
  async () => {
    using group = new NodeGroup();
    const first = await group.start(1);
    const second = await group.start(2);
    const ttlMs = SESSION_IDLE_MS * 2;
    await create(first, "/a", [], BigInt(ttlMs / 1000));
    await group.clock.advance(SESSION_IDLE_MS);
    await group.until("it is not in use", () => first.streams.sessionCount === 0);
    await startTransfer(first, "/a", 2);
    await group.until("node 2 owns the stream", () => ownerOf(second, "/a") === 2);
    expect(entryOf(second, "/a").deadlineMs).toBe(entryOf(second, "/a").createdAtMs + ttlMs);
  },
  TEST_MS,
);

test(
  "a TTL stream released to a node that died is acquired by the next request after the transfer ends",
  async () => {
    using group = new NodeGroup();
    const first = await group.start(1);
    const second = await group.start(2);
    await group.until("node 1 sees that node 2 accepts streams", () => first.liveness.takesStreams(nameOf(second)));
    preventHandOvers(first);
    await create(first, "/a", ["a0"], 3n);
    second.abandon();
    await startTransfer(first, "/a", 2);
    await group.until("it is released", () => entryOf(first, "/a").owner === null);
    const isAccepted = () =>
      append(first, "/a", "a1").then(
        () => true,
        () => false,
      );
    for (let tries = 0; !(await isAccepted()); tries++) {
      if (tries > 60) throw new Error("appends are still being rejected");
      await group.clock.advance(500);
    }
    expect(await bodies(first, "/a")).toEqual(["a0", "a1"]);
  },
  TEST_MS,
);

test(
  "a released TTL stream survives if its target acquires it late",
  async () => {
    using group = new NodeGroup();
    const first = await group.start(1);
    const second = await group.start(2);
    await group.until("node 1 sees that node 2 accepts streams", () => first.liveness.takesStreams(nameOf(second)));
    preventHandOvers(first);
    await create(first, "/a", ["a0"], 5n);
    const propose = second.metadata.propose.bind(second.metadata);
    const rejected = Promise.reject(new PicoError("unavailable", "the database is not responding"));
    rejected.catch(() => {});
    Object.assign(second.metadata, { propose: () => ({ outcome: rejected }) });
    await startTransfer(first, "/a", 2);
    await group.until("it is released", () => entryOf(first, "/a").owner === null);
    await group.clock.advance(6000);
    Object.assign(second.metadata, { propose });
    await group.until("node 2 owns the stream", () => ownerOf(second, "/a") === 2);
    expect(await bodies(second, "/a")).toEqual(["a0"]);
  },
  TEST_MS,
);

test(
  "a stream is not released to an unresponsive node, and is served by its owner until the transfer expires",
  async () => {
    using group = new NodeGroup();
    const first = await group.start(1);
    // A long timeout prevents a fence during the test, as a local WAL would.
    const second = await group.start(2, { failoverTimeoutMs: 60_000 });
    await create(first, "/a", ["a0"], 3n);
    second.abandon();
    await group.clock.advance(2800);
    await startTransfer(first, "/a", 2, 8000);
    const expected = ["a0"];
    while (entryOf(first, "/a").transfer !== null) {
      expected.push(`a${expected.length}`);
      await append(first, "/a", expected.at(-1) ?? "");
      await group.clock.advance(500);
    }
    expect(ownerOf(first, "/a")).toBe(1);
    expect(expected.length).toBeGreaterThan(10);
    expect(await bodies(first, "/a")).toEqual(expected);
  },
  TEST_MS,
);

test(
  "a stream released to a node that cannot write becomes unowned immediately and is acquired by the next request",
  async () => {
    using group = new NodeGroup();
    const wal = new GatedWal(new ObjectWal(group.store, "c"));
    const first = await group.start(1);
    const second = await group.open(2, {}, wal);
    await settled(second.start(NO_ADDRESSES));
    await create(first, "/a");
    await create(second, "/own");
    await group.until("node 2 sees that node 1 accepts streams", () => second.liveness.takesStreams(nameOf(first)));
    wal.failure = failure();
    const appended = append(second, "/own", "x");
    appended.catch(() => {});
    await quiet();
    const { streamId } = entryOf(first, "/a");
    // Proposed in one batch, so that the owner cannot check the target first.
    await Promise.all([
      startTransfer(first, "/a", 2),
      propose(first, { type: "release_stream", streamId, deadlineMs: null, walNumber: 0 }),
    ]);
    await group.until("the transfer is over", () => entryOf(first, "/a").transfer === null, 3000);
    await append(first, "/a", "a0");
    expect([ownerOf(first, "/a"), await bodies(first, "/a")]).toEqual([1, ["a0"]]);
  },
  TEST_MS,
);

test(
  "a stopping node completes outgoing transfers during its final upload and accepts no incoming ones",
  async () => {
    using group = new NodeGroup();
    const first = await group.start(1);
    const second = await group.start(2);
    await create(second, "/quiet");
    await create(second, "/busy", ["b0"]);
    await create(first, "/late");
    await group.until("each node sees that the other accepts streams", () =>
      [first, second].every((node) => [first, second].every((other) => node.liveness.takesStreams(nameOf(other)))),
    );
    const upload = holdUpload(group.store);
    const stopped = second.stop();
    const { streamId } = entryOf(first, "/late");
    await Promise.all([
      startTransfer(first, "/quiet", 1),
      startTransfer(first, "/late", 2),
      propose(first, { type: "release_stream", streamId, deadlineMs: null, walNumber: 0 }),
    ]);
    await group.until("node 1 owns the stream", () => ownerOf(first, "/quiet") === 1, 3000);
    await group.until("the incoming transfer is over", () => entryOf(first, "/late").transfer === null, 3000);
    expect([ownerOf(first, "/busy"), ownerOf(first, "/late"), second.phase]).toEqual([2, null, "stopping"]);
    upload.letGo();
    await quiet();
    await settled(stopped);
    expect(await codeOf(() => append(second, "/quiet", "x"))).toBe("unavailable");
    await append(first, "/quiet", "q0");
    await group.until("node 1 sees that node 2 has ended", () => ownerOf(first, "/busy") === null);
    expect([await bodies(first, "/quiet"), await bodies(first, "/busy")]).toEqual([["q0"], ["b0"]]);
  },
  TEST_MS,
);
