/** A job that repeats an earlier one adds no record to a source that others read. */
import { describe, expect, spyOn, test } from "bun:test";
import { PicoClient } from "../../../../src/client/index.ts";
import { COMMAND_VERSION } from "../../../../src/metadata/commands/features.ts";
import { privateStreamName, toPrivateRecord } from "../../../../src/services/queues/definitions/private-jobs.ts";
import { queueStreamName } from "../../../../src/services/queues/definitions/queue-service.ts";
import { headerText, textHeader } from "../../../../src/services/queues/definitions/record-headers.ts";
import { OffsetOverrides } from "../../../../src/services/queues/state/entries/offset-overrides.ts";
import { eventually } from "../../../support/eventually.ts";
import { settled } from "../../../support/manual-clock.ts";
import { HOUR_MS, PayloadCluster } from "../../payloads/payload-cluster.ts";
import { createSibling, ERASED, erase, NO_JOBS, OTHER, postDead, WITH_DEAD_LETTER_QUEUE } from "../erasure/erasing.ts";
import { JobRequests } from "../job-requests.ts";
import { bodiesOf, receiptsOf } from "../queue-requests.ts";
import { commit, TRIM_MS } from "../reader-steps.ts";
import { deadJob, kill, rerun } from "./dead-jobs.ts";

const SETTINGS = { leaseMs: HOUR_MS, trim: false };

function privateStreamOf({ node, name }: JobRequests): () => { startOffset: number } | null {
  const { view } = node.core.metadata;
  const stream = privateStreamName(view.streamByName(queueStreamName(name))?.streamId ?? 0);
  return () => view.streamByName(stream);
}

async function tailOf({ node }: JobRequests, name: string): Promise<number> {
  return Number((await fetch(node.url + name, { method: "HEAD" })).headers.get("pico-next-seq"));
}

test("a private job is stored in the golden form", () => {
  const job = { key: null, headers: [textHeader("pico-message-id", "moved-0-4-900")], body: Buffer.from("a") };
  const origin = { segmentId: 100_000_000, offset: 4, timestampMs: 900 };
  const record = toPrivateRecord({ queue: "jobs", queueId: 71, source: "/jobs" }, job, origin);
  expect(privateStreamName(71)).toBe("private 1z-0");
  expect(record.headers.map(({ name }) => `${name}=${headerText(record, name)}`)).toEqual([
    "pico-dead-queue=jobs",
    "pico-dead-queue-id=71",
    "pico-dead-source=/jobs",
    "pico-dead-segment=100000000",
    "pico-dead-seq=4",
    "pico-dead-timestamp=900",
    "pico-dead-attempts=0",
    "pico-dead-error=",
    "pico-dead-message-id=moved-0-4-900",
  ]);
});

describe("a rerun", () => {
  test("appends neither to the source nor to the dead letters, and its job survives a crash", async () => {
    await using cluster = new PayloadCluster();
    let queue = await JobRequests.create(cluster, SETTINGS);
    const ref = await rerun(queue, (await deadJob(queue)).ref, { body: "fixed" });
    queue = await queue.restart();
    expect([await tailOf(queue, "/jobs"), await tailOf(queue, "/jobs/dead")]).toEqual([1, 1]);
    const [job] = await new PicoClient({ url: queue.node.url }).queue("jobs").receive();
    expect([job?.ref, job?.attempt, job?.isRedelivered]).toEqual([ref, 1, false]);
  });

  test("keeps its record until its job has ended, even without trim, and not beyond the queue's delete", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, SETTINGS);
    const stream = privateStreamOf(queue);
    await rerun(queue, (await deadJob(queue)).ref, { body: "fixed" });
    await cluster.clock.advance(TRIM_MS);
    expect(stream()?.startOffset).toBe(0);
    await queue.ackAll();
    await cluster.clock.advance(TRIM_MS);
    expect(stream()?.startOffset).toBe(1);
    await settled(queue.node.core.queues.delete("jobs"));
    await cluster.clock.advance(TRIM_MS);
    await eventually(() => stream() === null);
  });

  test("finds the dead letter of its job, even if that has the same time as the job's record", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, SETTINGS);
    const ref = await rerun(queue, (await deadJob(queue)).ref);
    await queue.rejectAll();
    expect([(await queue.dead()).length, await queue.fates(ref)]).toEqual([1, ["dead"]]);
  });

  test("gives concurrent requests different references", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, SETTINGS);
    const dead = await postDead(queue, OTHER, OTHER, OTHER);
    const refs = await Promise.all(dead.map((ref) => rerun(queue, ref)));
    expect(new Set(refs).size).toBe(3);
    expect((await queue.refsReceived()).sort()).toEqual(refs.sort());
  });

  test.each(["ready", "dead"])("is cancelled by an erasure of the source while its job is %s", async (state) => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, SETTINGS);
    const [erased = "", other = ""] = await postDead(queue, ERASED, OTHER);
    const ref = await rerun(queue, erased, { body: "corrected secret" });
    if (state === "dead") await kill(queue, await queue.receiveOne());
    await rerun(queue, other);
    await erase(queue);
    expect(await queue.fates(ref)).toEqual(["cancelled"]);
    expect(await queue.describe()).toMatchObject({ ...NO_JOBS, ready: 1 });
    expect(bodiesOf(await queue.receive())).toEqual(["other"]);
  });
});

describe("beside a node of 0.11.0", () => {
  async function createBeforeUpgrade(cluster: PayloadCluster, settings: object): Promise<JobRequests> {
    const queue = new JobRequests(cluster, await cluster.start(1, COMMAND_VERSION - 1));
    await queue.call("PUT", "", settings);
    return queue;
  }

  test("a job with a key is rerun only after the upgrade, because that node would not erase it", async () => {
    await using cluster = new PayloadCluster();
    const old = await createBeforeUpgrade(cluster, SETTINGS);
    const [ref = ""] = await postDead(old, ERASED);
    expect(await old.errorOf("POST", `/messages/${ref}/rerun`, {})).toStartWith("503 a rerun of a job with a key cannot be used yet");
    expect([privateStreamOf(old)(), await old.fates(ref)]).toEqual([null, ["dead"]]);
    const queue = await old.restart();
    await cluster.clock.advance(TRIM_MS);
    expect([await rerun(queue, ref)]).toEqual(await queue.refsReceived());
  });

  test("a job without a key is rerun", async () => {
    await using cluster = new PayloadCluster();
    const queue = await createBeforeUpgrade(cluster, SETTINGS);
    expect([await rerun(queue, (await deadJob(queue)).ref)]).toEqual(await queue.refsReceived());
  });

  test("a redrive out of a dead-letter queue moves its jobs into the source, as that node does", async () => {
    await using cluster = new PayloadCluster();
    const queue = await createBeforeUpgrade(cluster, WITH_DEAD_LETTER_QUEUE);
    await createSibling(queue, "failed");
    await commit(queue.node.core, 0);
    await postDead(queue, OTHER);
    await cluster.during(queue.call("POST", "/redrive"));
    expect([privateStreamOf(queue)(), await tailOf(queue, "/jobs")]).toEqual([null, 2]);
  });
});

describe("a private send", () => {
  test("runs only in its queue, and a repeat with its id returns the same job", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, SETTINGS);
    const other = await createSibling(queue, "other", { source: "/jobs" });
    const job = { body: "again", id: "resend-1", private: true };
    const [ref, repeated] = await Promise.all([queue.post(job), queue.post(job)]);
    expect([repeated, await queue.refOf("resend-1"), await tailOf(queue, "/jobs")]).toEqual([ref, ref, 0]);
    expect([await other.receive(), await queue.fates(ref)]).toEqual([[], ["ready"]]);
    await queue.ackAll();
    expect([await queue.post(job), await queue.fates(ref), await queue.receive()]).toEqual([ref, ["succeeded"], []]);
  });

  test("is cancelled by an erasure, although no job has died", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, SETTINGS);
    const ref = await queue.post({ ...ERASED, private: true });
    await erase(queue);
    expect([await queue.fates(ref), await queue.receive()]).toEqual([["cancelled"], []]);
  });

  test.each([{ delayMs: 5 }, { unique: "a" }])("refuses %j", async (option) => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, SETTINGS);
    expect(await queue.errorOf("POST", "/messages", { body: "a", private: true, ...option })).toContain(
      "neither a delay nor a unique name",
    );
  });
});

describe("a redrive out of a dead-letter queue", () => {
  const READERS: Record<string, (queue: JobRequests) => Promise<unknown>> = {
    "a group": ({ node }) => commit(node.core, 0),
    "an export": ({ node }) => settled(node.core.files.configure("/jobs", { format: "jsonl" })),
    "another queue": (queue) => createSibling(queue, "other", { source: "/jobs" }),
    "plain readers": (queue) => queue.call("PATCH", "", { trim: false }),
  };

  test.each(Object.keys(READERS))("appends no copy to a source with %s", async (reader) => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, WITH_DEAD_LETTER_QUEUE);
    const failed = await createSibling(queue, "failed");
    await READERS[reader]?.(queue);
    const refs = await postDead(queue, OTHER, OTHER);
    await cluster.during(queue.call("POST", `/messages/${refs[0]}/retry`));
    await cluster.during(queue.call("POST", "/redrive"));
    expect([await tailOf(queue, "/jobs"), await queue.refsReceived(), await failed.receive()]).toEqual([2, refs, []]);
  });

  async function createShared(cluster: PayloadCluster): Promise<{ queue: JobRequests; failed: JobRequests }> {
    const queue = await JobRequests.create(cluster, WITH_DEAD_LETTER_QUEUE);
    const failed = await createSibling(queue, "failed");
    await commit(queue.node.core, 0);
    return { queue, failed };
  }

  test("keeps its jobs when their letters expire, and through a restart and a second death", async () => {
    await using cluster = new PayloadCluster();
    let { queue } = await createShared(cluster);
    const refs = await postDead(queue, OTHER, OTHER);
    await cluster.during(queue.call("POST", `/messages/${refs[0]}/retry`));
    await cluster.during(queue.call("POST", "/redrive"));
    expect(await queue.fates(...refs)).toEqual(["ready", "ready"]);
    await queue.node.core.topics.changeStream(queue.node.core.metadata.view.streamByName("/failed")?.streamId ?? 0, {
      kind: "retention",
      retention: { ms: 1000 },
    });
    await cluster.clock.advance(10 * TRIM_MS);
    await eventually(() => queue.node.core.metadata.view.streamByName("/failed")?.startOffset === 2);
    queue = await queue.restart();
    const jobs = await new PicoClient({ url: queue.node.url }).queue("jobs").receive({ max: 2 });
    expect(jobs.map(({ ref, isRedelivered }) => [ref, isRedelivered])).toEqual(refs.map((ref) => [ref, true]));
    for (const { ref, receipt } of jobs) await kill(queue, { ref, receipt } as never);
    expect(await queue.fates(...refs)).toEqual(["dead", "dead"]);
  });

  test("leaves its jobs within the reach of an erasure", async () => {
    await using cluster = new PayloadCluster();
    const { queue } = await createShared(cluster);
    const refs = await postDead(queue, ERASED, OTHER);
    await cluster.during(queue.call("POST", "/redrive"));
    await erase(queue);
    expect([await queue.fates(...refs), bodiesOf(await queue.receive())]).toEqual([["cancelled", "ready"], ["other"]]);
  });

  test("retries any number of letters behind one that the dead-letter queue has finished", async () => {
    await using cluster = new PayloadCluster();
    const { queue, failed } = await createShared(cluster);
    await postDead(queue, OTHER);
    await failed.settle({ ack: receiptsOf(await failed.receive()) });
    const refs = await postDead(queue, OTHER, OTHER, OTHER, OTHER);
    using _lowLimit = spyOn(OffsetOverrides.prototype, "isFull").mockImplementation(function (this: OffsetOverrides, streamId) {
      return (this.of(streamId)?.size ?? 0) >= 2;
    });
    for (const ref of refs) await cluster.during(queue.call("POST", `/messages/${ref}/retry`));
    expect(await queue.refsReceived()).toEqual(refs);
  });
});
