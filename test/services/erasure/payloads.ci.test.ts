import { expect, spyOn, test } from "bun:test";
import { PicoError, unavailable } from "../../../src/lib/errors.ts";
import { KeyNoteWriter } from "../../../src/services/payloads/key-notes.ts";
import { Payloads } from "../../../src/services/payloads/payloads.ts";
import { HOUR_MS, outcomeOf, PayloadCluster, type PayloadNode } from "../payloads/payload-cluster.ts";
import { postDead, untilTrimmed } from "../queues/erasure/erasing.ts";
import { JobRequests } from "../queues/job-requests.ts";
import { erase, holdersOf, statusOf } from "./stored-bytes.ts";

const TEST_MS_MAX = 120_000;

test(
  "an old payload is deleted at once, and a recent one when its ticket has expired",
  async () => {
    await using cluster = new PayloadCluster();
    const node = await cluster.start();
    await node.create("/s");
    await node.store("/s", "ann", "bob");
    await cluster.skip(3 * HOUR_MS);
    await node.store("/s", "eve");
    await erase(node.core, "/s", "ann", "eve");
    await cluster.clock.advance(5000);
    expect(await cluster.stored()).toEqual(["bob", "eve"]);
    expect(statusOf(node.core, "/s")).toMatchObject({ milestone: "started", note: expect.stringContaining("tickets") });

    await cluster.skip(2 * HOUR_MS);
    expect(statusOf(node.core, "/s").milestone).not.toBe("started");
    expect(await cluster.stored()).toEqual(["bob"]);
    expect(await node.contents("/s")).toEqual(["bob"]);
  },
  TEST_MS_MAX,
);

test(
  "a payload that the store does not delete keeps the erasure failing, and a later upload does not hold it up",
  async () => {
    await using cluster = new PayloadCluster();
    const node = await cluster.start();
    await node.create("/s");
    await node.store("/s", "ann");
    await cluster.skip(3 * HOUR_MS);
    cluster.store.refusal = (key) => (key.includes("/payloads/") ? "AccessDenied" : null);
    await erase(node.core, "/s", "ann");
    await node.store("/s", "bob");
    await cluster.clock.advance(5000);
    expect(statusOf(node.core, "/s")).toMatchObject({ stage: "payloads", isFailing: true, note: expect.stringContaining("AccessDenied") });

    cluster.store.refusal = () => null;
    await cluster.clock.advance(31_000);
    expect(statusOf(node.core, "/s")).toMatchObject({ milestone: "unreadable", isFailing: false });
    expect(await cluster.stored()).toEqual(["bob"]);
  },
  TEST_MS_MAX,
);

test(
  "another key's recent payload holds up no request, even one that is served with a request that must wait",
  async () => {
    await using cluster = new PayloadCluster();
    const node = await cluster.start();
    await node.create("/s");
    await node.store("/s", "ann", "bob");
    await node.prepare("/s", "abandoned");
    await node.appendBatch("/s", [
      { key: "eve", body: "e" },
      { key: "joe", body: "j" },
    ]);
    const requests = await Promise.all(["eve", "ann", "joe"].map((key) => erase(node.core, "/s", key)));
    await cluster.clock.advance(90_000);
    const milestones = () => requests.map(({ requestId }) => statusOf(node.core, "/s", requestId).milestone);
    expect(milestones()).toEqual(["gone", "started", "gone"]);

    // The second of these finds no record, but its key's payload is still there.
    requests.push(await erase(node.core, "/s", "eve"), await erase(node.core, "/s", "ann"));
    await cluster.clock.advance(90_000);
    expect(milestones().slice(3)).toEqual(["gone", "started"]);
    await cluster.skip(3 * HOUR_MS);
    expect(new Set(milestones())).toEqual(new Set(["gone"]));
    expect(await cluster.stored()).toEqual(["bob"]);
  },
  TEST_MS_MAX,
);

test(
  "a new node still waits for the payload of an erased record, whose ticket cannot bring it back afterwards",
  async () => {
    await using cluster = new PayloadCluster();
    const first = await cluster.start();
    await first.create("/s");
    const ticket = await first.prepare("/s", "ann");
    await first.append("/s", ticket, { "pico-key": "ann" });
    await erase(first.core, "/s", "ann");
    await cluster.clock.advance(5000);
    const node = await cluster.start();
    await cluster.clock.advance(90_000);
    expect(statusOf(node.core, "/s")).toMatchObject({ milestone: "started", stage: "payloads" });

    cluster.store.refusal = (key) => (key.includes("/payloads/") ? "AccessDenied" : null);
    await cluster.skip(3 * HOUR_MS);
    expect(statusOf(node.core, "/s")).toMatchObject({
      milestone: "started",
      isFailing: true,
      note: expect.stringContaining("AccessDenied"),
    });
    cluster.store.refusal = () => null;
    await cluster.clock.advance(31_000);
    expect(statusOf(node.core, "/s")).toMatchObject({ milestone: "gone", isFailing: false });
    expect((await node.append("/s", ticket)).ok).toBe(false);
    expect(await cluster.stored()).toEqual([]);
  },
  TEST_MS_MAX,
);

async function milestonesOf(cluster: PayloadCluster, node: PayloadNode, name: string, ...keys: string[]) {
  const requests = [];
  for (const key of keys) requests.push(await cluster.during(node.core.erasures.start(name, [Buffer.from(key)])));
  await cluster.clock.advance(100_000);
  return requests.map(({ requestId }) => statusOf(node.core, name, requestId).milestone);
}

async function storeJob(queue: JobRequests, key: string): Promise<void> {
  const ticket = await queue.node.prepare(queue.source, `file of ${key}`);
  expect((await queue.node.append(queue.source, ticket, { "pico-key": key })).ok).toBe(true);
}

test(
  "after a queue has trimmed jobs with recent payloads, only the requests for their keys wait, also on a new node",
  async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster);
    await storeJob(queue, "ann-smith");
    await queue.post({ key: "eve" });
    await queue.ackAll();
    await untilTrimmed(queue);
    const unappended = await queue.node.prepare(queue.source, "late");
    const { node, source } = await queue.restart();
    expect(await milestonesOf(cluster, node, source, "ann-smith", "eve")).toEqual(["started", "gone"]);

    expect((await node.append(source, unappended, { "pico-key": "bob" })).ok).toBe(true);
    await cluster.skip(3 * HOUR_MS);
    expect(statusOf(node.core, source).milestone).toBe("gone");
    expect(await node.contents(`${source}?seq=2`)).toEqual(["late"]);
    expect(await holdersOf(cluster, node.core, "ann-smith")).toEqual([]);
  },
  TEST_MS_MAX,
);

test(
  "a request waits for each key that a trimmed payload has had, and for no payload without a key",
  async () => {
    await using cluster = new PayloadCluster();
    const node = await cluster.start();
    await node.create("/s");
    const ticket = await node.prepare("/s", "shared");
    await node.appendBatch("/s", [
      { key: "ann", payload: ticket },
      { key: "bob", payload: ticket },
    ]);
    await node.append("/s", await node.prepare("/s", "without a key"));
    await node.trim("/s", 3);
    expect(await milestonesOf(cluster, node, "/s", "ann", "bob", "eve")).toEqual(["started", "started", "gone"]);
  },
  TEST_MS_MAX,
);

/** Until the result is disposed of, a queue copies the payload for a dead letter, but does not get to its append. */
function failAfterUploads() {
  const { upload } = Payloads.prototype;
  return spyOn(Payloads.prototype, "upload").mockImplementation(async function (request) {
    await upload.call(this, request);
    throw unavailable("the response is lost");
  });
}

test(
  "an erasure of dead letters does not wait for a payload that was copied there for another key and never appended",
  async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, { deadLetters: "/failed" });
    await postDead(queue, { key: "eve" });
    await storeJob(queue, "ann");
    {
      using _failing = failAfterUploads();
      await queue.rejectAll();
      await cluster.clock.advance(1000);
    }
    await cluster.clock.advance(60_000);
    expect((await cluster.stored()).length).toBeGreaterThan(2);
    expect(await milestonesOf(cluster, queue.node, queue.source, "eve")).toEqual(["gone"]);
    expect(await queue.node.contents("/failed")).toEqual(["file of ann"]);
  },
  TEST_MS_MAX,
);

test(
  "a request waits for the payload that was copied for its dead letter, even if the stream of dead letters has stayed empty",
  async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, { deadLetters: "/failed" });
    await storeJob(queue, "ann");
    // Only the copy is recent.
    await cluster.skip(3 * HOUR_MS);
    using _failing = failAfterUploads();
    await queue.rejectAll();
    await cluster.clock.advance(1000);
    expect(await milestonesOf(cluster, queue.node, queue.source, "ann")).toEqual(["started"]);
    expect(statusOf(queue.node.core, queue.source)).toMatchObject({ isFailing: false, note: expect.stringContaining("tickets") });

    await cluster.skip(3 * HOUR_MS);
    expect(statusOf(queue.node.core, queue.source).milestone).toBe("gone");
    expect(await cluster.stored()).toEqual([]);
  },
  TEST_MS_MAX,
);

test(
  "a payload is not appended unless the note of its key is stored, and the note cannot be downloaded",
  async () => {
    await using cluster = new PayloadCluster();
    const node = await cluster.start();
    await node.create("/s");
    const ticket = await node.prepare("/s", "file");
    cluster.store.onCreate = (key) => {
      if (key.includes("/payloads/")) throw new PicoError("unknown_outcome", "timed out");
    };
    expect(await outcomeOf(node.append("/s", ticket, { "pico-key": "ann" }))).toBe("503 unavailable");
    expect(await node.records("/s")).toEqual([]);

    cluster.store.onCreate = () => {};
    expect(await outcomeOf(node.append("/s", ticket, { "pico-key": "ann" }))).toBe("200");
    const note = (await holdersOf(cluster, node.core, "ann")).find((key) => key.includes("/payloads/"));
    expect(note).toEndWith(`/${"0".repeat(32)}-${Bun.SHA256.hash("ann", "hex")}`);
    await expect(node.core.payloads.locate(note.slice("c/payloads/".length))).rejects.toMatchObject({ code: "not_found" });
  },
  TEST_MS_MAX,
);

test(
  "a request waits for a payload whose note another sweep deletes during the erasure",
  async () => {
    await using cluster = new PayloadCluster();
    const node = await cluster.start();
    await node.create("/s");
    await node.store("/s", "ann");
    const [payload] = await cluster.payloadKeys();
    cluster.store.refusal = (key) => (key === payload ? "AccessDenied" : null);
    cluster.store.onList = async (prefix) => {
      if (!prefix.endsWith("0-")) return;
      cluster.store.onList = () => {};
      cluster.clock.stepWall(3 * HOUR_MS);
      await node.core.metadata.readDatabaseClock();
      await expect(node.core.maintenance.sweeper.round()).rejects.toThrow("AccessDenied");
    };
    expect(await milestonesOf(cluster, node, "/s", "ann")).toEqual(["started"]);
    expect(statusOf(node.core, "/s").note).toContain("AccessDenied");
  },
  TEST_MS_MAX,
);

test(
  "every request waits for the recent payloads that a node of 0.11.0 may have appended without a note",
  async () => {
    await using cluster = new PayloadCluster();
    const older = await cluster.start(1, 17);
    await older.create("/s");
    {
      using _unnoted = spyOn(KeyNoteWriter.prototype, "write").mockResolvedValue();
      await older.store("/s", "ann");
    }
    await older.trim("/s", 1);
    const node = await cluster.start();
    expect(await milestonesOf(cluster, node, "/s", "ann")).toEqual(["started"]);

    await cluster.skip(3 * HOUR_MS);
    expect(await cluster.stored()).toEqual([]);
    await node.store("/s", "bob");
    await node.trim("/s", 2);
    expect(await milestonesOf(cluster, node, "/s", "eve")).toEqual(["gone"]);
  },
  TEST_MS_MAX,
);
