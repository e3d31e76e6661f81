import { describe, expect, spyOn, test } from "bun:test";
import { Value } from "@sinclair/typebox/value";
import { DeadLetters, Queue, Received } from "../../../../src/wire/schemas/queues.ts";
import { quiet } from "../../../support/manual-clock.ts";
import { outcomeOf, PayloadCluster } from "../../payloads/payload-cluster.ts";
import { bodiesOf, QueueRequests, receiptsOf } from "../queue-requests.ts";

const NEVER = new AbortController().signal;
const deliverAt = (atMs: number | string) => [{ name: "pico-deliver-at", value: String(atMs) }];

describe("settings", () => {
  test("a create is idempotent, and rejects settings that differ or are invalid", async () => {
    await using cluster = new PayloadCluster();
    const queue = new QueueRequests(cluster, await cluster.start());
    expect(await queue.errorOf("POST", "/receive")).toBe('404 there is no queue "jobs"; create it first');
    expect(await queue.errorOf("PUT", "", { deadLetters: "/jobs" })).toStartWith("400 deadLetters is the queue's source");
    expect(await queue.errorOf("PUT", "", { leaseMs: 999 })).toStartWith("400 leaseMs must be a whole number from 1000");
    expect(await queue.errorOf("PUT", "", { lease: 5000 })).toStartWith('400 the body has the unknown member "lease"');
    expect(await queue.errorOf("PUT", "", { source: "/_sys/x" })).toContain("reserved");
    expect(await outcomeOf(queue.fetch("PUT", "", { attemptsMax: null, labels: { a: "1", records: "2" } }))).toBe("201");
    expect(await outcomeOf(queue.fetch("PUT", ""))).toBe("200");
    expect(await queue.errorOf("PUT", "", { attemptsMax: 3 })).toStartWith('409 queue "jobs" already exists with attemptsMax null');
    expect(await queue.errorOf("PATCH", "", { ordered: true })).toStartWith("409 ordered");
    const changed = await queue.call("PATCH", "", { leaseMs: 5000, labels: { a: null } });
    expect(changed).toMatchObject({ source: "/jobs", deadLetters: "/jobs/dead", trim: true, leaseMs: 5000, attemptsMax: null, ready: 0 });
    expect(changed.labels).toEqual({ records: "2" });
    expect(await (await fetch(`${queue.node.url}/_sys/queues`)).json()).toEqual({ items: ["jobs"] });
  });

  test("the responses that are encoded by hand match their schemas", async () => {
    await using cluster = new PayloadCluster();
    const queue = await QueueRequests.create(cluster, { attemptsMax: null });
    await queue.sendAll([{ key: "k", body_b64: "/w==" }, "b"]);
    const received = await queue.call("POST", "/receive", { reject: [{ receipt: (await queue.receiveOne()).receipt, error: '"\n' }] });
    const [dead, description] = [await queue.call("GET", "/dead"), await queue.describe()];
    expect([received, dead]).toMatchObject([{ messages: [{ body: "b" }], stale: [] }, { messages: [{ error: '"\n' }] }]);
    expect([...Value.Errors(Received, received), ...Value.Errors(DeadLetters, dead), ...Value.Errors(Queue, description)]).toEqual([]);
  });

  test("a queue on an existing stream can start at its tail, and neither trims nor deletes it", async () => {
    await using cluster = new PayloadCluster();
    const queue = new QueueRequests(cluster, await cluster.start());
    await queue.node.create("/jobs");
    await queue.send("old");
    expect(await queue.call("PUT", "", { start: "now" })).toMatchObject({ trim: false, ready: 0 });
    await queue.send("new");
    const messages = await queue.receive();
    expect(bodiesOf(messages)).toEqual(["new"]);
    await queue.settle({ ack: receiptsOf(messages) });
    await cluster.clock.advance(11_000);
    expect(await outcomeOf(queue.fetch("DELETE", ""))).toBe("204");
    expect(await queue.node.records("/jobs?seq=0")).toHaveLength(2);
  });

  test("a delete takes the streams that the queue created with it, and invalidates its receipts", async () => {
    await using cluster = new PayloadCluster();
    const queue = await QueueRequests.create(cluster);
    await queue.sendAll(["a", "b"]);
    const { receipt } = await queue.receiveOne();
    await queue.settle({ reject: [{ receipt }] });
    expect(await queue.describe()).toMatchObject({ ready: 1, dead: 1 });
    await queue.fetch("DELETE", "");
    expect(queue.node.core.metadata.view.streamCount).toBe(0);
    expect(await queue.call("PUT", "")).toMatchObject({ ready: 0, dead: 0, trim: true });
    expect(await queue.settle({ ack: [receipt] })).toEqual([receipt]);
  });
});

describe("leases", () => {
  test("a message has one lease at a time, and a stale receipt cannot end a newer one", async () => {
    await using cluster = new PayloadCluster();
    const queue = await QueueRequests.create(cluster, { leaseMs: 2000 });
    await queue.sendAll(["slow", "quick"]);
    const first = await queue.receiveOne();
    expect(bodiesOf(await queue.receive({ leaseMs: 60_000 }))).toEqual(["quick"]);
    await cluster.clock.advance(1500);
    expect(await queue.settle({ extend: [{ receipt: first.receipt, leaseMs: 1000 }] })).toEqual([]);
    await cluster.clock.advance(900);
    expect(await queue.receive()).toEqual([]);
    await cluster.clock.advance(200);
    const second = await queue.receiveOne();
    expect(second).toMatchObject({ body: "slow", attempt: 2, seq: 0 });
    expect(await queue.settle({ ack: [first.receipt], release: [first.receipt] })).toEqual([first.receipt, first.receipt]);
    expect(await queue.errorOf("POST", "/settle", { ack: [second.receipt, "x"] })).toStartWith('400 receipt "x" is malformed');
    expect(await queue.describe()).toMatchObject({ leased: 2, oldestAgeMs: 2600 });
    await cluster.clock.advance(2100);
    expect(await queue.settle({ ack: [second.receipt] })).toEqual([]);
    expect(await queue.describe()).toMatchObject({ ready: 0, leased: 1 });
  });

  test("a retry backs off and counts, and a release does neither", async () => {
    await using cluster = new PayloadCluster();
    const queue = await QueueRequests.create(cluster);
    await queue.send("a");
    let message = await queue.receiveOne({ release: [(await queue.receiveOne()).receipt] });
    for (const [attempt, backoffMs] of [1000, 2000].entries()) {
      expect(message.attempt).toBe(attempt + 1);
      await queue.settle({ retry: [{ receipt: message.receipt }] });
      await cluster.clock.advance(backoffMs - 1);
      expect(await queue.describe()).toMatchObject({ ready: 0, delayed: 1 });
      await cluster.clock.advance(backoffMs / 4 + 1);
      message = await queue.receiveOne();
    }
  });

  test("messages that fail again and again take at most every other turn", async () => {
    await using cluster = new PayloadCluster();
    const queue = await QueueRequests.create(cluster, { attemptsMax: null, backoffMs: 0 });
    await queue.send("poison");
    let message = await queue.receiveOne();
    await queue.sendAll(["a", "b"]);
    const bodies: string[] = [];
    while (bodies.length < 6) {
      const { body, receipt } = message;
      message = await queue.receiveOne(body === "poison" ? { retry: [{ receipt }] } : { ack: [receipt] });
      bodies.push(message.body);
    }
    expect(bodies).toEqual(["poison", "a", "poison", "b", "poison", "poison"]);
  });

  test("waiting workers share a batch evenly, and an interrupt or an abort ends a wait", async () => {
    await using cluster = new PayloadCluster();
    const queue = await QueueRequests.create(cluster);
    const { queues } = queue.node.core;
    const abort = new AbortController();
    const wait = (receiverId: string, signal = NEVER) =>
      queues.receive("jobs", { max: 100, waitMs: 9000, leaseMs: null, receiverId }, signal);
    const waits = [wait("stops"), wait("leaves", abort.signal), wait("a"), wait("b"), wait("c")];
    await cluster.clock.advance(10);
    await queue.settle({ interrupt: "stops" });
    abort.abort();
    await queue.sendAll(Array.from({ length: 60 }, String));
    expect((await Promise.all(waits)).map(({ messages }) => messages.length)).toEqual([0, 0, 20, 20, 20]);
  });

  test("a check reports the leases that are over, and neither extends the others nor writes", async () => {
    await using cluster = new PayloadCluster();
    const queue = await QueueRequests.create(cluster, { leaseMs: 5000 });
    await queue.sendAll(["running", "cancelled"]);
    const { messages } = await queue.call<{ messages: { receipt: string; ref: string }[] }>("POST", "/receive", { max: 2 });
    const [running = "", cancelled = ""] = messages.map(({ receipt }) => receipt);
    const check = () => queue.settle({ check: [running, cancelled] });
    expect(await check()).toEqual([]);
    await queue.call("DELETE", `/messages/${messages[1]?.ref}`);
    await cluster.clock.advance(1000);

    const { metadata } = queue.node.core;
    const indexBefore = metadata.view.appliedIndex;
    const requests = (["create", "read", "list"] as const).map((method) => spyOn(cluster.store, method));
    for (let second = 0; second < 3; second++) {
      await cluster.clock.advance(1000);
      expect(await check()).toEqual([cancelled]);
    }
    expect(requests.flatMap(({ mock }) => mock.calls)).toEqual([]);
    expect(metadata.view.appliedIndex).toBe(indexBefore);
    await cluster.clock.advance(1500);
    expect(await check()).toEqual([running, cancelled]);
  });

  test("a lease may be 0, and an old receipt may acknowledge, if the caller of the service asks for that", async () => {
    await using cluster = new PayloadCluster();
    const { queues } = (await QueueRequests.create(cluster)).node.core;
    await queues.send("jobs", [{ key: null, headers: [], body: new Uint8Array(1) }]);
    const receive = async () => (await queues.receive("jobs", { max: 10, waitMs: 0, leaseMs: 0 }, NEVER)).messages;
    const [first] = await receive();
    await cluster.clock.advance(50);
    expect(await receive()).toMatchObject([{ attempt: 2, firstReceivedAtMs: first?.firstReceivedAtMs }]);
    expect(await queues.settle("jobs", { ack: [first?.receipt ?? ""], acceptsOldReceipts: true })).toEqual([]);
    expect(await receive()).toEqual([]);
  });

  test("an old receipt may lengthen the lease of another worker, but not shorten it, if the caller asks for that", async () => {
    await using cluster = new PayloadCluster();
    const { queues } = (await QueueRequests.create(cluster)).node.core;
    await queues.send("jobs", [{ key: null, headers: [], body: new Uint8Array(1) }]);
    const receive = async (leaseMs: number) => (await queues.receive("jobs", { max: 1, waitMs: 0, leaseMs }, NEVER)).messages;
    const receipt = (await receive(0))[0]?.receipt ?? "";
    await receive(2000);
    expect(await queues.settle("jobs", { extend: [{ receipt, leaseMs: 4000 }] })).toEqual([receipt]);
    for (const leaseMs of [4000, 1]) {
      expect(await queues.settle("jobs", { extend: [{ receipt, leaseMs }], acceptsOldReceipts: true })).toEqual([]);
    }
    await cluster.clock.advance(3000);
    expect(await receive(0)).toEqual([]);
    await cluster.clock.advance(1500);
    expect(await receive(0)).toMatchObject([{ attempt: 3 }]);
  });

  test("a response is limited in size, and the remaining messages stay ready", async () => {
    await using cluster = new PayloadCluster();
    const queue = await QueueRequests.create(cluster);
    for (let count = 0; count < 4; count++) await queue.send("x".repeat(1_500_000));
    expect(await queue.describe()).toMatchObject({ ready: 4 });
    expect([(await queue.receive()).length, (await queue.receive()).length]).toEqual([3, 1]);
  });
});

describe("dead letters", () => {
  test("a message dies after its last attempt, and a redrive brings it back without touching the source", async () => {
    await using cluster = new PayloadCluster();
    const queue = await QueueRequests.create(cluster, { attemptsMax: 2, backoffMs: 0, trim: false });
    await queue.send("poison", { "pico-key": "k", "pico-message-id": "id-1" });
    await queue.receiveOne({ leaseMs: 1000 });
    await cluster.clock.advance(1000);
    await queue.settle({ retry: [{ receipt: (await queue.receiveOne()).receipt, error: "é".repeat(2000) }] });
    expect(await queue.describe()).toMatchObject({ ready: 0, leased: 0, dead: 1 });
    const original = { body: "poison", key: "k", seq: 0, headers: [{ name: "pico-message-id", value: "id-1" }] };
    expect(await queue.dead()).toMatchObject([{ ...original, attempts: 2, error: "é".repeat(1000) }]);
    expect(JSON.stringify(await queue.node.records("/jobs/dead"))).toContain('{"name":"pico-dead-source","value":"/jobs"}');
    expect(await queue.call("POST", "/redrive")).toEqual({ redriven: 1 });
    expect(await queue.call("POST", "/redrive")).toEqual({ redriven: 0 });
    const restarted = await queue.restart();
    expect(await restarted.describe()).toMatchObject({ ready: 1, dead: 0 });
    const again = await restarted.receiveOne();
    expect(again).toMatchObject({ ...original, attempt: 1 });
    await restarted.settle({ reject: [{ receipt: again.receipt, error: "again" }] });
    expect(await restarted.dead()).toMatchObject([{ ...original, attempts: 1, error: "again" }]);
    expect(await restarted.call("POST", "/purge", { dead: true })).toEqual({ purged: 1 });
    expect([await restarted.dead(), await restarted.receive()]).toEqual([[], []]);
    expect(await restarted.node.records("/jobs")).toHaveLength(1);
  });

  test("the list has pages, and leaves out the dead letters of another queue", async () => {
    await using cluster = new PayloadCluster();
    const queue = await QueueRequests.create(cluster);
    const other = new QueueRequests(cluster, queue.node, "other");
    await other.call("PUT", "", { source: "/jobs" });
    await queue.sendAll(["a", "b", "c"]);
    for (const each of [other, queue]) {
      await each.settle({ reject: (await each.receive()).map(({ receipt }) => ({ receipt })) });
      expect(await each.describe()).toMatchObject({ dead: 3 });
    }
    const page = await queue.call<{ messages: []; next: string }>("GET", "/dead?limit=2");
    expect(bodiesOf(page.messages)).toEqual(["a", "b"]);
    expect(await queue.call("GET", `/dead?cursor=${page.next}`)).toEqual({ messages: [expect.objectContaining({ body: "c" })] });
    await queue.call("POST", "/redrive");
    expect([bodiesOf(await queue.receive()), await other.receive()]).toEqual([["a", "b", "c"], []]);
  });

  test("a payload is copied, so it outlives the source", async () => {
    await using cluster = new PayloadCluster();
    const queue = await QueueRequests.create(cluster);
    await queue.node.store("/jobs", "large");
    await queue.settle({ reject: [{ receipt: (await queue.receiveOne()).receipt }] });
    expect(await queue.describe()).toMatchObject({ dead: 1, stalled: null });
    await queue.node.delete("/jobs");
    await queue.call("POST", "/redrive");
    expect(await (await fetch(queue.node.url + (await queue.receiveOne()).payload?.url)).text()).toBe("large");
  });

  test("a source with a long name that is not ASCII, and a record without a body, make no difference", async () => {
    await using cluster = new PayloadCluster();
    const source = `/Ü;${"x".repeat(1014)}`;
    let queue = new QueueRequests(cluster, await cluster.start(), "jobs", source);
    await queue.call("PUT", "", { source });
    await queue.sendAll([{ key: "k", body: null }]);
    queue = await queue.restart();
    await queue.settle({ reject: [{ receipt: (await queue.receiveOne()).receipt }] });
    expect(await queue.dead()).toMatchObject([{ key: "k", body: null }]);
  });

  test("a closed stream of dead letters is reported, and loses nothing", async () => {
    await using cluster = new PayloadCluster();
    const queue = await QueueRequests.create(cluster, { deadLetters: "/closed" });
    await queue.node.create("/closed", { "pico-closed": "true" });
    await queue.sendAll(["a", "b"]);
    await queue.settle({ reject: [{ receipt: (await queue.receiveOne()).receipt }] });
    await cluster.clock.advance(100);
    expect(await queue.describe()).toMatchObject({ dead: 1, ready: 1, stalled: expect.stringContaining("cannot be appended to /closed") });
    await queue.call("PATCH", "", { deadLetters: null });
    await cluster.clock.advance(2000);
    expect(bodiesOf(await queue.dead())).toEqual(["a"]);
  });
});

describe("delays and ids", () => {
  test("delayed messages hold up nothing, take no entries, and survive a restart", async () => {
    await using cluster = new PayloadCluster();
    let queue = await QueueRequests.create(cluster);
    const startMs = cluster.clock.nowMs();
    await queue.sendAll(
      Array.from({ length: 3000 }, (_, at) => ({ body: `${at}`, headers: deliverAt(startMs + (at === 1234 ? 9000 : 1e9)) })),
    );
    await queue.send("soon", { "pico-delay-ms": "500" });
    await queue.send("now");
    const messages = await queue.receive();
    expect(bodiesOf(messages)).toEqual(["now"]);
    await queue.settle({ ack: receiptsOf(messages) });
    expect(await queue.describe()).toMatchObject({ ready: 0, delayed: 3001, oldestAgeMs: 0 });
    queue = await queue.restart();
    expect(bodiesOf(await queue.receive())).toEqual(["soon"]);
    const waiting = queue.node.core.queues.receive("jobs", { max: 10, waitMs: 20_000, leaseMs: null }, NEVER);
    await cluster.clock.advance(startMs + 9000 - cluster.clock.nowMs());
    expect((await waiting).messages).toMatchObject([{ record: { offset: 1234 }, firstReceivedAtMs: startMs + 9000 }]);
    expect(await queue.call("POST", "/purge")).toEqual({ purged: 3001 });
    expect(await (await queue.restart()).describe()).toMatchObject({ ready: 0, leased: 0, delayed: 0 });
  });

  test("a message's own delay overrides the queue's", async () => {
    await using cluster = new PayloadCluster();
    const queue = await QueueRequests.create(cluster, { delayMs: 5000 });
    await queue.send("later");
    await queue.send("now", { "pico-delay-ms": "0" });
    expect(bodiesOf(await queue.receive())).toEqual(["now"]);
    await cluster.clock.advance(5000);
    expect(bodiesOf(await queue.receive())).toEqual(["later"]);
  });

  test("an invalid delay is rejected in a request header, and makes a dead letter in a record header", async () => {
    await using cluster = new PayloadCluster();
    const queue = await QueueRequests.create(cluster);
    await expect(queue.send("a", { "pico-delay-ms": "2592000001" })).rejects.toThrow("30 days");
    expect(await outcomeOf(queue.node.appendBatch("/jobs", [{ body: "a" }], { "pico-message-id": "x" }))).toBe("400 bad_request");
    await queue.sendAll([{ body: "a", headers: deliverAt("tomorrow") }]);
    expect(await queue.receive()).toEqual([]);
    expect(await queue.dead()).toMatchObject([{ body: "a", attempts: 0, error: expect.stringContaining('it is "tomorrow"') }]);
  });

  test("a duplicate is dropped within the window, also after a restart and however late it is taken", async () => {
    await using cluster = new PayloadCluster();
    let queue = await QueueRequests.create(cluster, { deduplicationMs: 20_000 });
    await queue.send("first", { "pico-message-id": "x" });
    await queue.settle({ ack: receiptsOf(await queue.receive()) });
    queue = await queue.restart();
    await queue.describe();
    await queue.send("duplicate", { "pico-message-id": "x" });
    await cluster.clock.advance(45_000);
    await queue.send("second", { "pico-message-id": "x" });
    expect(bodiesOf(await queue.receive())).toEqual(["second"]);
  });
});

describe("order", () => {
  const keyed = (...bodies: string[]) => bodies.map((body) => ({ key: body[0], body }));

  test("a key has one message out at a time, also across a restart, and holds up no other key", async () => {
    await using cluster = new PayloadCluster();
    let queue = await QueueRequests.create(cluster, { ordered: true });
    await queue.sendAll([...keyed("a1", "a2", "b1", "a3", "b2"), "keyless", "keyless"]);
    const [a1, b1, ...others] = await queue.receive();
    expect([a1?.body, b1?.body, others.length]).toEqual(["a1", "b1", 2]);
    queue = await queue.restart();
    expect(bodiesOf(await queue.receive({ retry: [{ receipt: a1?.receipt }], ack: [b1?.receipt] }))).toEqual(["b2"]);
    await cluster.clock.advance(1300);
    const [again] = await queue.receive();
    expect(bodiesOf(await queue.receive({ reject: [{ receipt: again?.receipt }] }))).toEqual(["a2"]);
  });

  test("a run of one key stays blocked until none of its messages is leased", async () => {
    await using cluster = new PayloadCluster();
    let queue = await QueueRequests.create(cluster, { ordered: true });
    await queue.sendAll(keyed("a1", "a2", "a3"));
    const receive = async (max: number) =>
      (await queue.node.core.queues.receive("jobs", { max, waitMs: 0, leaseMs: null, keyRuns: true }, NEVER)).messages;
    const [first, second] = await receive(2);
    await queue.settle({ release: [first?.receipt] });
    expect(await receive(10)).toEqual([]);
    queue = await queue.restart();
    expect(await receive(10)).toEqual([]);
    await queue.settle({ release: [second?.receipt] });
    expect((await receive(10)).map(({ record }) => record.offset)).toEqual([0, 1, 2]);
  });

  test("a stuck message in a split segment holds up only its own key", async () => {
    await using cluster = new PayloadCluster();
    const queue = new QueueRequests(cluster, await cluster.start());
    await queue.node.create("/jobs", { "pico-segments": "1..4" });
    await queue.call("PUT", "", { ordered: true });
    await queue.sendAll(keyed("a1"));
    await cluster.during(queue.node.core.topics.reshape("/jobs", [0]));
    await queue.sendAll(keyed("a2", "b1"));
    expect(await queue.describe()).toMatchObject({ ready: 3 });
    const messages = await queue.receive();
    expect(bodiesOf(messages)).toEqual(["a1", "b1"]);
    const [next] = await queue.receive({ ack: receiptsOf(messages) });
    expect([next?.body, (next?.segment ?? 0) > 0]).toEqual(["a2", true]);
  });
});

describe("the source", () => {
  test("is trimmed up to the first message that any of its queues has not settled", async () => {
    await using cluster = new PayloadCluster();
    const queue = await QueueRequests.create(cluster);
    const other = new QueueRequests(cluster, queue.node, "other");
    await other.call("PUT", "", { source: "/jobs" });
    await queue.sendAll(["a", "b", "c"]);
    await queue.settle({ ack: receiptsOf(await queue.receive()) });
    await other.settle({ ack: receiptsOf(await other.receive()).toSpliced(1, 1) });
    await cluster.clock.advance(11_000);
    expect(queue.node.core.metadata.view.streamByName("/jobs")?.startOffset).toBe(1);
  });

  test("may lose messages to a trim or a delete, which are counted", async () => {
    await using cluster = new PayloadCluster();
    const queue = await QueueRequests.create(cluster);
    await queue.send("delayed", { "pico-delay-ms": "60000" });
    await queue.send("taken");
    await queue.describe();
    await queue.sendAll(["not taken", "kept"]);
    await queue.node.trim("/jobs", 3);
    expect(await queue.describe()).toMatchObject({ ready: 1, delayed: 0, lost: 3 });
    await queue.node.delete("/jobs");
    await queue.node.create("/jobs");
    await queue.send("new");
    expect(bodiesOf(await queue.receive())).toEqual(["new"]);
    expect(await queue.describe()).toMatchObject({ lost: 4 });
  });
});

describe("a cluster", () => {
  test("serves a queue on any node, and a waiting receive sees a new partition", async () => {
    await using cluster = new PayloadCluster();
    const first = await QueueRequests.create(cluster, { labels: { error: "a", bigint: "b", record: "c" } });
    const queue = new QueueRequests(cluster, await cluster.start(2));
    expect(await queue.describe()).toMatchObject({ labels: { error: "a", bigint: "b", record: "c" } });
    const waiting = queue.receive({ waitMs: 20_000 });
    await cluster.during(first.node.core.topics.configure("/jobs", { retention: {}, scaling: {}, partitions: 2 }));
    await cluster.during(queue.node.core.queues.send("jobs", [{ key: Buffer.from("d"), headers: [], body: Buffer.from("x") }]));
    const [message] = await cluster.during(waiting);
    expect(message).toMatchObject({ body: "x", key: "d", segment: 1 });
    await queue.settle({ reject: [{ receipt: message?.receipt, error: "failed" }] });
    expect(await cluster.during(queue.dead())).toMatchObject([{ body: "x", segment: 1, error: "failed" }]);
  });

  test("keeps a queue and a group working through their snapshots while the database is down", async () => {
    await using cluster = new PayloadCluster();
    const queue = await QueueRequests.create(cluster);
    const { queues, groups, metadata } = queue.node.core;
    const commit = (position: number) =>
      groups.commit("g", [{ unit: "/jobs", streamId: null, position, metadata: "m".repeat(4000) }], null);
    await commit(0);
    await queue.sendAll(["leased", "delayed"]);
    await queue.receiveOne({ leaseMs: 600_000 });
    await queue.settle({ retry: [{ receipt: (await queue.receiveOne()).receipt, delayMs: 600_000 }] });
    const workPastSnapshots = async () => {
      for (let round = 0; round < 80; round++) {
        await commit(round);
        await queues.update("jobs", { labels: { filler: "f".repeat(60_000) } });
        await queue.send(`${round}`);
        expect(await queue.settle({ ack: [(await queue.receiveOne()).receipt] })).toEqual([]);
        await quiet();
      }
    };
    cluster.isDatabaseDown = true;
    await workPastSnapshots();
    await queue.send("dies");
    await queue.settle({ reject: [{ receipt: (await queue.receiveOne()).receipt }] });
    await cluster.clock.advance(3000);
    expect(await cluster.during(queue.describe())).toMatchObject({
      dead: 1,
      stalled: expect.stringContaining("cannot be appended to /jobs/dead"),
    });
    cluster.isDatabaseDown = false;
    await cluster.clock.advance(5000);
    expect(bodiesOf(await queue.dead())).toEqual(["dies"]);
    await workPastSnapshots();
    for (const name of ["queue jobs", "group g"]) expect(metadata.view.streamByName(name)?.startOffset).toBeGreaterThan(0);
    expect(await (await queue.restart()).describe()).toMatchObject({ ready: 0, leased: 1, delayed: 1 });
  });
});
