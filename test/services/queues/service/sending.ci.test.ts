/** The route that sends one job, unique names and snoozing. */
import { describe, expect, test } from "bun:test";
import { dropIfDuplicate } from "../../../../src/services/queues/core/intake/duplicates.ts";
import { QueueState } from "../../../../src/services/queues/state/state.ts";
import { MemoryNode } from "../../../support/memory-node.ts";
import { AUTH, issue, ROOT } from "../../auth/secure-cluster.ts";
import { HOUR_MS, PayloadCluster } from "../../payloads/payload-cluster.ts";
import { JobRequests } from "../job-requests.ts";
import { lookupsOfSegment } from "../stream-lookups.ts";

describe("a send", () => {
  test("stores the record with its options, and returns its reference", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster);
    const headers = [{ name: "trace", value: "7" }];
    const response = await queue.fetch("POST", "/messages", {
      body: "grüß",
      key: "k",
      headers,
      attemptsMax: 1,
      delayMs: 5000,
      output: true,
    });
    const { ref } = await response.json();
    expect([response.status, await queue.fates(ref)]).toEqual([201, ["delayed"]]);
    await cluster.clock.advance(5000);
    const message = await queue.receiveOne();
    expect(message).toMatchObject({ ref, body: "grüß", key: "k", headers: expect.arrayContaining(headers) });
    await queue.settle({ retry: [{ receipt: message.receipt, error: "once" }] });
    expect((await queue.call("GET", `/messages/${ref}/output`)).end).toEqual({ type: "dead", error: "once" });
  });

  test.each([
    [{}, "no body"],
    [{ to: "a@example.com" }, "to"],
    [{ body: { to: "a@example.com" } }, "encode it as a string"],
    [{ body: "a", delay: 5 }, "delay"],
    [{ body: "a", payload: "ticket" }, "payload"],
    [{ body: "a", delayMs: 31 * 24 * HOUR_MS }, "delayMs"],
    [{ body: "a", id: "" }, "id must be a text of 1 to 1024 bytes"],
    [{ body: "a", unique: 7 }, "unique"],
    [{ body: "a", attemptsMax: 0 }, "attemptsMax"],
    [{ body: "a", id: "a", headers: Array.from({ length: 256 }, () => ({ name: "a", value: "" })) }, "257 headers"],
  ])("of invalid job %# stores nothing, and names the problem", async (job, problem) => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster);
    const error = await queue.errorOf("POST", "/messages", job);
    expect([error.slice(0, 3), error, await queue.receive()]).toEqual(["400", expect.stringContaining(problem), []]);
  });

  test("refuses an option in the query", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster);
    expect(await queue.errorOf("POST", "/messages?delayMs=5", { body: "a" })).toMatch(/^400 .*delayMs/);
  });

  test.each(["Pico-Delay-Ms", "Pico-Message-Id", "Pico-Priority", "Pico-Key", "Pico-Producer-Id"])(
    "refuses the header %s of an append",
    async (header) => {
      await using cluster = new PayloadCluster();
      const queue = await JobRequests.create(cluster);
      const init = { method: "POST", body: '{"body":"a"}', headers: { [header]: "5" } };
      const response = await fetch(`${queue.node.url}/_sys/queues/jobs/messages`, init);
      expect([response.status, await response.text(), await queue.receive()]).toEqual([
        400,
        expect.stringContaining(header.toLowerCase()),
        [],
      ]);
    },
  );

  test("needs append on the source, cannot claim a subject, and counts towards the token's limit", async () => {
    await using node = await MemoryNode.start({ auth: AUTH });
    const call = (token, path, body, method = "POST") =>
      fetch(`${node.pico}/_sys/queues/jobs${path}`, { method, headers: { authorization: `Bearer ${token}` }, body: JSON.stringify(body) });
    const tokenFor = (ops, prefix, more = {}) => issue(node, { audiences: ["pico"], ops, streams: [{ prefix }], ...more });
    await call(ROOT, "", {}, "PUT");
    const job = { body: "a", headers: [{ name: "pico-subject", value: "admin" }] };
    const statuses = [];
    for (const [ops, prefix] of [
      [["read"], "/jobs"],
      [["append"], "/other"],
      [["append"], "/jobs"],
    ]) {
      statuses.push((await call(await tokenFor(ops, prefix), "/messages", job)).status);
    }
    expect(statuses).toEqual([403, 403, 201]);
    const { messages } = await (await call(ROOT, "/receive", { max: 9 })).json();
    expect(messages.map(({ headers }) => headers.map(({ name }) => name))).toEqual([["pico-claimed-subject"]]);

    const limited = await tokenFor(["append"], "/jobs", { limits: { appendBytesPerSec: 1024 } });
    const large = { body: "a".repeat(1_000_000) };
    expect([(await call(limited, "/messages", large)).status, (await call(limited, "/messages", large)).status]).toEqual([201, 429]);
  });
});

describe("a unique name", () => {
  const SYNC = { unique: "sync" };

  test("drops a job while an earlier one waits, but not while it runs or waits for a retry", async () => {
    await using cluster = new PayloadCluster();
    let queue = await JobRequests.create(cluster);
    const first = await queue.post(SYNC);
    const other = await queue.post({ unique: "other", delayMs: HOUR_MS });
    await queue.describe();
    queue = await queue.restart();
    const dropped = await queue.post(SYNC);
    expect(await queue.job(dropped)).toMatchObject({ outcome: "duplicate", duplicateOf: first });
    const { receipt } = await queue.receiveOne();
    const second = await queue.post(SYNC);
    expect(await queue.refsReceived()).toEqual([second]);
    await queue.settle({ retry: [{ receipt, delayMs: HOUR_MS }] });
    const third = await queue.post(SYNC);
    expect(await queue.fates(third, await queue.post(SYNC))).toEqual(["ready", "duplicate"]);
    expect(await queue.job(await queue.post({ unique: "other" }))).toMatchObject({ duplicateOf: other });
  });

  test("judges a job by when it was sent, even if the queue takes it after the first has run", async () => {
    await using cluster = new PayloadCluster();
    let queue = await JobRequests.create(cluster);
    const first = await queue.post(SYNC);
    // A receive takes only a page of the source.
    await queue.sendAll(Array.from({ length: 3000 }, () => "a"));
    const early = await queue.post(SYNC);
    await cluster.clock.advance(5000);
    const doubtful = await queue.post(SYNC);
    const message = await queue.receiveOne();
    await queue.settle({ ack: [message.receipt] });
    queue = await queue.restart();
    await cluster.clock.advance(30_000);
    expect([message.ref, ...(await queue.fates(early, doubtful))]).toEqual([first, "duplicate", "ready"]);
  });

  test.each([
    ["a cancel", (queue, ref) => queue.cancel(ref)],
    ["a purge", (queue) => queue.call("POST", "/purge")],
    ["a trim", (queue) => queue.node.trim("/jobs", 1)],
  ])("is free after %s of the job that waits", async (_how, remove) => {
    await using cluster = new PayloadCluster();
    let queue = await JobRequests.create(cluster);
    const ref = await queue.post({ ...SYNC, delayMs: HOUR_MS });
    await queue.describe();
    await remove(queue, ref);
    queue = await queue.restart();
    const again = await queue.post(SYNC);
    expect(await queue.refsReceived()).toEqual([again]);
  });

  test("does not keep the id of a job that it drops, so that job can be sent again after a cancel", async () => {
    await using cluster = new PayloadCluster();
    let queue = await JobRequests.create(cluster);
    const first = await queue.post({ ...SYNC, id: "a" });
    await queue.post({ ...SYNC, id: "b" });
    await queue.cancel(first);
    queue = await queue.restart();
    const again = await queue.post({ ...SYNC, id: "b" });
    expect(await queue.refsReceived()).toEqual([again]);
  });

  test("stays with the job that waits while an earlier one is delivered again", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster);
    const running = await queue.post(SYNC);
    const { receipt } = await queue.receiveOne();
    const waiting = await queue.post({ ...SYNC, delayMs: HOUR_MS });
    await queue.describe();
    await queue.settle({ retry: [{ receipt, delayMs: 0 }] });
    expect(await queue.refsReceived()).toEqual([running]);
    expect(await queue.job(await queue.post(SYNC))).toMatchObject({ duplicateOf: waiting });
  });

  test("drops nothing from a compacted source, where the later record may replace the one that waits", async () => {
    await using cluster = new PayloadCluster();
    const queue = new JobRequests(cluster, await cluster.start());
    await queue.node.create("/jobs", { "pico-compact": "true" });
    await queue.call("PUT", "");
    const refs = [await queue.post({ ...SYNC, key: "k" }), await queue.post({ ...SYNC, key: "k" })];
    expect(await queue.refsReceived()).toEqual(refs);
  });

  test("drops a Kafka record only for a job that still waits, because its transaction may have been committed after that job started", () => {
    const state = new QueueState(lookupsOfSegment());
    state.apply({ config: { settings: { deduplicationMs: 0 } } });
    const name = Buffer.from("sync");
    const recordAt = (offset, more) => ({ offset, timestampMs: 1000, headers: [{ name: "pico-unique", value: name }], ...more });
    const isDropped = (record) => dropIfDuplicate({ state, queue: "jobs" }, { streamId: 1, isCompacted: false }, record, 9000);
    isDropped(recordAt(0));
    state.uniques.noteLease(name, 1, 0, 5000);
    expect([isDropped(recordAt(1)), isDropped(recordAt(2, { eventTimeMs: 1000 }))]).toEqual([true, false]);
  });

  test("keeps the ticks of a schedule from piling up", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster);
    await queue.call("PUT", "/schedules/sync", { everyMs: 1000, body: "tick", headers: [{ name: "pico-unique", value: "sync" }] });
    await cluster.clock.advance(5500);
    expect([(await queue.receive()).length, (await queue.history()).length]).toEqual([1, 4]);
  });

  test("is in another header on a dead letter, so a dead-letter queue gets every letter", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, { deadLetters: "/failed" });
    for (let count = 0; count < 2; count++) {
      await queue.post(SYNC);
      await queue.rejectAll();
    }
    const renamed = [{ name: "pico-first-unique", value: "sync" }];
    expect((await queue.dead()).map(({ headers }) => headers)).toEqual([renamed, renamed]);
  });

  test("gives a dropped job the result of the one that waited, also if its send is repeated", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster);
    const first = await queue.post({ ...SYNC, output: true });
    const dropped = [await queue.post({ ...SYNC, id: "a", output: true }), await queue.post({ ...SYNC, id: "a", output: true })];
    await queue.call("POST", `/messages/${first}/output`, { receipt: (await queue.receiveOne()).receipt, result: 7 });
    for (const ref of dropped) expect((await queue.call("GET", `/messages/${ref}/output`)).end).toEqual({ type: "result", value: 7 });
  });
});

describe("a snooze", () => {
  test("delays a job without using an attempt or ageing the backlog, also across a crash", async () => {
    await using cluster = new PayloadCluster();
    let queue = await JobRequests.create(cluster, { attemptsMax: 1 });
    const ref = await queue.post();
    const { receipt } = await queue.receiveOne();
    expect(await queue.settle({ snooze: [{ receipt, delayMs: 20_000 }] })).toEqual([]);
    expect(await queue.settle({ snooze: [{ receipt, delayMs: 0 }] })).toEqual([receipt]);
    queue = await queue.restart();
    expect(await queue.describe()).toMatchObject({ delayed: 1, ready: 0, oldestAgeMs: 0, failed: 0 });
    await cluster.clock.advance(20_000);
    expect(await queue.receiveOne()).toMatchObject({ ref, attempt: 1 });
  });

  test("holds up the later jobs of its key in an ordered queue, and frees its slot under a limit", async () => {
    for (const [settings, readyCount] of [
      [{ ordered: true }, 0],
      [{ keyConcurrencyMax: 1 }, 1],
    ]) {
      await using cluster = new PayloadCluster();
      const queue = await JobRequests.create(cluster, settings);
      await queue.sendAll([0, 1].map(() => ({ key: "k", body: "a" })));
      const { receipt, ordered, holdsKey } = await queue.receiveOne();
      expect([ordered, holdsKey]).toEqual(settings.ordered ? [true, undefined] : [undefined, true]);
      expect(await queue.receive({ snooze: [{ receipt, delayMs: HOUR_MS }] })).toHaveLength(readyCount);
    }
  });

  test("needs a delay of at most 30 days", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster);
    for (const delayMs of [undefined, -1, 31 * 24 * HOUR_MS]) {
      expect(await queue.errorOf("POST", "/settle", { snooze: [{ receipt: "1-1-1-1", delayMs }] })).toMatch(/^400 .*delayMs/);
    }
  });
});
