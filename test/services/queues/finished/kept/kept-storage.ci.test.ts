/** The stream of kept jobs and its index, through crashes, restores, outages and a lack of space. */
import { describe, expect, spyOn, test } from "bun:test";
import { AMPLE_BUDGETS } from "../../../../../src/domain/memory/memory-budgets.ts";
import { PicoError } from "../../../../../src/lib/errors.ts";
import { KIB, MIB } from "../../../../../src/lib/units.ts";
import { keptIndexName, keptStreamName } from "../../../../../src/services/queues/definitions/kept-stream-names.ts";
import { sizeLimitFor } from "../../../../../src/services/queues/finished/kept/disk-share.ts";
import { appendPurposeOf } from "../../../../../src/services/streams/sessions/append-purpose.ts";
import { settled } from "../../../../support/manual-clock.ts";
import { job, RETRY_MS, Stage } from "../stage.ts";
import { bodyOf, DAY_MS, hiddenStreams, keptBodies, startKeeping, withId } from "./keeping.ts";

function queueIdOf(stage: Stage): number {
  return stage.entryOf("queue jobs").streamId;
}

/** Runs the jobs with the ids `id-{from}` up to `id-{to - 1}`, and returns their references. */
async function runMany(stage: Stage, from: number, to: number): Promise<string[]> {
  const refs = [];
  for (let next = from; next < to; next += 1000) {
    refs.push(...(await stage.send(...Array.from({ length: Math.min(1000, to - next) }, (_, at) => withId(`id-${next + at}`)))));
    await stage.ackAll();
    await stage.letAppend();
  }
  return refs;
}

async function expectFound(stage: Stage, refs: readonly string[], numbers: readonly number[]): Promise<void> {
  for (const number of numbers) {
    expect(bodyOf(await settled(stage.jobs.findKeptById(`id-${number}`)))).toBe(`id-${number}`);
    expect(bodyOf(await settled(stage.jobs.findKept(refs[number])))).toBe(`id-${number}`);
  }
}

/** Fails the appends to this stream until the result is disposed of. */
function failAppends(stage: Stage, stream: string, error: PicoError, when: "before storing" | "after storing" = "before storing") {
  const { cluster } = stage.node;
  const append = cluster.append.bind(cluster);
  return spyOn(cluster, "append").mockImplementation(async (name, ...rest) => {
    if (name !== stream) return append(name, ...rest);
    if (when === "after storing") await append(name, ...rest);
    throw error;
  });
}

describe("the index", () => {
  test("finds jobs in stored pages and in the open one, and reads only their records", async () => {
    using stage = await startKeeping();
    const refs = await runMany(stage, 0, 7000);
    const { streamId } = stage.entryOf(keptStreamName(queueIdOf(stage)));
    using reads = spyOn(stage.node.cluster, "readRange");
    await expectFound(stage, refs, [0, 2999, 3000, 6999]);
    expect(await settled(stage.jobs.findKeptById("none"))).toBeNull();
    expect(reads.mock.calls.filter(([id]) => id === streamId).map(([, from, to]) => to - from)).toEqual(Array(8).fill(1));
  });

  test.each(["crash", "trim", "delete"])("is not needed to find a job after a %s", async (loss) => {
    using stage = await startKeeping();
    const refs = await runMany(stage, 0, 7000);
    const { streamId } = stage.entryOf(keptIndexName(queueIdOf(stage)));
    if (loss === "crash") await stage.crash();
    if (loss === "trim") await settled(stage.node.cluster.trim(streamId, 1));
    if (loss === "delete") await settled(stage.node.cluster.deleteById(streamId));
    await expectFound(stage, refs, [0, 3000, 6999]);
    refs.push(...(await runMany(stage, 7000, 10_000)));
    await expectFound(stage, refs, [0, 3000, 6999, 7000, 9999]);
  });

  test("is not needed to keep jobs, also after a load", async () => {
    using stage = await startKeeping();
    const refusal = new PicoError("unavailable", "there is no room for another stream");
    const refs = [];
    for (const to of [10_000, 12_000]) {
      using _appends = failAppends(stage, keptIndexName(queueIdOf(stage)), refusal);
      refs.push(...(await runMany(stage, refs.length, to)));
      expect((await stage.describe()).stalled).toBeNull();
      await expectFound(stage, refs, [0, to - 1]);
      await stage.crash();
    }
  });

  test("finds a job although the clock of its page was behind that of the source", async () => {
    using stage = await startKeeping();
    const [ref] = await stage.send(job("x".repeat(MIB), { "pico-message-id": "a" }));
    await stage.ackAll();
    await keptBodies(stage);
    const index = stage.entryOf(keptIndexName(queueIdOf(stage)));
    const { cluster } = stage.node;
    const readRange = cluster.readRange.bind(cluster);
    using _reads = spyOn(cluster, "readRange").mockImplementation(async (streamId, ...rest) => {
      const page = await readRange(streamId, ...rest);
      if (streamId !== index.streamId) return page;
      return { ...page, records: page.records.map((record) => ({ ...record, timestampMs: record.timestampMs - 30_000 })) };
    });
    expect(await settled(stage.jobs.findKept(ref))).toMatchObject({ outcome: "succeeded" });
  });

  test("loses the pages of the jobs that have been trimmed", async () => {
    using stage = await startKeeping();
    const refs = await runMany(stage, 0, 36_000);
    await settled(stage.node.cluster.trim(stage.entryOf(keptStreamName(queueIdOf(stage))).streamId, 34_000));
    await runMany(stage, 36_000, 39_000);
    expect(stage.entryOf(keptIndexName(queueIdOf(stage))).startOffset).toBe(11);
    await expectFound(stage, refs, [34_000]);
    expect(await settled(stage.jobs.findKeptById("id-33999"))).toBeNull();
  });
});

test.each(["stream", "index"])("a batch whose response from the %s is lost is kept and indexed once", async (failing) => {
  using stage = await startKeeping();
  const name = (failing === "stream" ? keptStreamName : keptIndexName)(queueIdOf(stage));
  const refs = await runMany(stage, 0, 2000);
  {
    using _appends = failAppends(stage, name, new PicoError("unknown_outcome", "the response was lost"), "after storing");
    refs.push(...(await runMany(stage, 2000, 3000)));
  }
  await stage.advance(RETRY_MS);
  refs.push(...(await runMany(stage, 3000, 3010)));
  expect(await keptBodies(stage)).toHaveLength(3010);
  await expectFound(stage, refs, [0, 2999, 3000, 3009]);
});

test("another node finds the kept jobs after a failover, including one that had only just ended", async () => {
  using stage = await startKeeping();
  const second = await stage.nodes.startReachable(2);
  await stage.advance(2000);
  await stage.run(withId("a"));
  await keptBodies(stage);
  await stage.run(withId("b"));
  stage.node.abandon();
  stage.node = second;
  for (let round = 0; round < 30; round++) await stage.advance(1000);
  expect(await keptBodies(stage)).toEqual(["a", "b"]);
});

describe("a restore that loses the latest records of the stream", () => {
  /** The stream of kept jobs is on node 2, and everything else on node 1. */
  async function start(): Promise<Stage> {
    const stage = await startKeeping({ trim: false });
    const second = await stage.nodes.startReachable(2);
    await stage.advance(2000);
    const retention = { ms: DAY_MS, bytes: 256 * MIB };
    await settled(second.cluster.ensure(keptStreamName(queueIdOf(stage)), undefined, null, { retention }));
    await stage.advance(2000);
    return stage;
  }

  test("has those jobs kept again", async () => {
    using stage = await start();
    await stage.run(withId("a"));
    await keptBodies(stage);
    await stage.restoreAfter(2, async () => {
      await stage.run(withId("b"));
      expect(await keptBodies(stage)).toEqual(["a", "b"]);
    });
    expect(await keptBodies(stage)).toEqual(["a", "b"]);
  });

  test("leaves no page of the index that would hide later jobs", async () => {
    using stage = await start();
    await stage.run(withId("a"));
    await keptBodies(stage);
    await stage.restoreAfter(2, async () => {
      await stage.run(job("x".repeat(MIB), { "pico-message-id": "lost" }));
      await keptBodies(stage);
      expect(hiddenStreams(stage)).toHaveLength(2);
      // Without its record, the job cannot be kept again, so the next one gets its offset.
      await settled(stage.node.cluster.trim(stage.entryOf("/jobs").streamId, 2));
    });
    await stage.run(withId("b"));
    expect(await keptBodies(stage)).toEqual(["a", "b"]);
    await stage.crash();
    expect(bodyOf(await settled(stage.jobs.findKeptById("b")))).toBe("b");
  });
});

describe("while the stream is down", () => {
  const DOWN = new PicoError("unavailable", "the owner is down");

  test("jobs wait to be kept for a minute, and are then dropped", async () => {
    using stage = await startKeeping();
    for (const [id, outageMs] of [
      ["short", 50_000],
      ["long", 70_000],
    ] as const) {
      {
        using _appends = failAppends(stage, keptStreamName(queueIdOf(stage)), DOWN);
        await stage.run(withId(id));
        for (let passedMs = 0; passedMs < outageMs; passedMs += RETRY_MS) await stage.advance(RETRY_MS);
      }
      await stage.advance(RETRY_MS);
    }
    expect([await keptBodies(stage), (await stage.describe()).stalled]).toEqual([["short"], null]);
  });

  test("the description does not wait for it", async () => {
    using stage = await startKeeping();
    await stage.run(withId("a"));
    await keptBodies(stage);
    const { streamId } = stage.entryOf(keptStreamName(queueIdOf(stage)));
    const { cluster } = stage.node;
    const timestampsAt = cluster.timestampsAt.bind(cluster);
    using _reads = spyOn(cluster, "timestampsAt").mockImplementation((offsets) =>
      offsets.has(streamId) ? new Promise(() => {}) : timestampsAt(offsets),
    );
    const describing = stage.node.queues.describe("jobs");
    await stage.letAppend();
    await stage.advance(1000);
    expect(await settled(describing)).toMatchObject({ succeeded: 1 });
  });

  test("they are dropped before they fill the queue's memory", async () => {
    using stage = await Stage.start({ finishedJobs: null }, undefined, { budgets: { ...AMPLE_BUDGETS, queueEntries: 12 } });
    using _appends = failAppends(stage, keptStreamName(queueIdOf(stage)), DOWN);
    for (let count = 0; count < 30; count++) {
      await stage.run(withId(`id-${count}`));
      await stage.advance(500);
    }
    expect(await stage.describe()).toMatchObject({ succeeded: 30 });
  });
});

test("an id finds no earlier job while finishedJobs holds up a later one", async () => {
  using stage = await Stage.start({ deduplicationMs: 0 });
  await stage.run(job("first", { "pico-message-id": "a" }));
  await stage.letAppend();
  const recover = stage.failAppends();
  await stage.run("plain");
  await stage.letAppend();
  await stage.run(job("second", { "pico-message-id": "a" }));
  await expect(settled(stage.jobs.findKeptById("a"))).rejects.toMatchObject({ code: "unavailable" });
  expect(await settled(stage.jobs.findKeptById("b"))).toBeNull();
  recover();
  await stage.advance(RETRY_MS);
  await stage.letAppend();
  expect(bodyOf(await settled(stage.jobs.findKeptById("a")))).toBe("second");
});

test("jobs that finishedJobs has held up are kept once that is turned off", async () => {
  using stage = await Stage.start();
  stage.failAppends();
  for (const id of ["a", "b"]) {
    await stage.run(withId(id));
    await stage.letAppend();
  }
  await stage.set({ finishedJobs: null });
  expect([await keptBodies(stage), (await stage.describe()).stalled]).toEqual([["a", "b"], null]);
});

test.each(["upkeep", "next load"])("a delete of the kept jobs that has failed is completed by the %s", async (completer) => {
  using stage = await startKeeping();
  await stage.run(withId("a"));
  await keptBodies(stage);
  const deletes = spyOn(stage.node.cluster, "deleteById").mockRejectedValue(new PicoError("unavailable", "the owner is down"));
  await stage.set({ keepFinishedMs: 0 });
  expect(hiddenStreams(stage)).toHaveLength(1);
  if (completer === "upkeep") {
    deletes.mockRestore();
    await stage.advance(11_000);
  } else {
    await stage.crash();
    await stage.describe();
  }
  await stage.letAppend();
  expect(hiddenStreams(stage)).toEqual([]);
});

describe("disk space", () => {
  test("kept jobs may not take what is held back for the state of queues", async () => {
    using stage = await startKeeping();
    await stage.run(withId("a"));
    await keptBodies(stage);
    expect(hiddenStreams(stage).map((stream) => appendPurposeOf(stream, {}))).toEqual(["data"]);
  });

  test("a full disk drops the jobs at once", async () => {
    using stage = await startKeeping();
    {
      using _appends = failAppends(stage, keptStreamName(queueIdOf(stage)), new PicoError("unavailable", "full", { disk: "/data" }));
      await stage.run(withId("a"));
      await keptBodies(stage);
    }
    await stage.run(withId("b"));
    expect(await keptBodies(stage)).toEqual(["b"]);
  });

  test("the oldest jobs go once the kept ones take a third as much as is free, and the description shows that", async () => {
    using stage = await startKeeping();
    let freeBytes = 100 * MIB;
    using _space = spyOn(stage.node.engine.space, "allowedBytes").mockImplementation(() => freeBytes);
    const keptAfter = async (ms: number): Promise<number> => {
      for (let passedMs = 0; passedMs < ms; passedMs += 1000) await stage.advance(1000);
      return (await keptBodies(stage)).length;
    };
    for (let count = 0; count < 10; count++) {
      await stage.run(job(crypto.getRandomValues(new Uint8Array(60 * KIB)), { "pico-message-id": `id-${count}` }));
      await keptAfter(1000);
    }
    const { keptSinceMs } = await stage.describe();
    expect(await keptAfter(7000)).toBe(10);
    freeBytes = MIB;
    expect(await keptAfter(7000)).toBe(4);
    expect(await settled(stage.jobs.findKeptById("id-9"))).not.toBeNull();
    expect((await stage.describe()).keptSinceMs).toBeGreaterThanOrEqual(keptSinceMs + 5000);
    freeBytes = 0;
    expect(await keptAfter(7000)).toBe(0);
  });

  test.each([
    [[10, 100, 1000], 2000, Number.POSITIVE_INFINITY],
    [[10, 100, 1000], 610, 500],
    [[1000, 10, 100], 110, 50],
    [[10, 100], 0, 0],
  ])("of the sizes %j, the largest shrink first to a total of %d", (sizes, totalBytes, expected) => {
    expect(sizeLimitFor(sizes, totalBytes)).toBe(expected);
  });
});
