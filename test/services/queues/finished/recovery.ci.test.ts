/** Each ending is appended once, through crashes, and through restores in which the queue and its streams have different ages. */
import { describe, expect, spyOn, test } from "bun:test";
import { PicoError } from "../../../../src/lib/errors.ts";
import { ClusterStreams } from "../../../../src/services/cluster/cluster-streams.ts";
import { IDLE_MS } from "../../../../src/services/coordination/base-coordinator.ts";
import { Intake } from "../../../../src/services/queues/core/intake/intake.ts";
import { mustRun } from "../../../../src/services/queues/definitions/directory.ts";
import { settled } from "../../../support/manual-clock.ts";
import { create, ownerOf } from "../../ownership/node-group.ts";
import { job, RETRY_MS, Stage, TARGET } from "./stage.ts";

async function startWithSecondNode(streams: readonly string[], shape?: object): Promise<Stage> {
  return Stage.start({ trim: false }, async ({ nodes, node }) => {
    const second = await nodes.startReachable(2);
    await nodes.clock.advance(2000);
    for (const name of streams) await create(second, name);
    if (shape !== undefined) await settled(node.topics.create({ name: TARGET, contentType: "application/json", shape }));
  });
}

test.each(["before storing", "after storing"])("a crash %s a batch leaves one record, without any request to the queue", async (when) => {
  using stage = await Stage.start();
  stage.failAppends(when);
  await stage.run("a");
  await stage.letAppend();
  await stage.run("b");
  await stage.crash();
  expect(await stage.endings()).toEqual(["a succeeded", "b succeeded"]);
});

test("the queue has its must-run flag before a purge returns, and only for as long as it has work", async () => {
  using stage = await Stage.start();
  const isFlagged = () => mustRun(stage.entryOf("queue jobs"));
  await stage.send("a");
  expect(isFlagged()).toBe(false);
  await stage.purge();
  expect(isFlagged()).toBe(true);
  await stage.nodes.until("the flag is gone", () => !isFlagged(), 90_000);
});

test("a loss that the queue notices as it is about to leave memory is still appended", async () => {
  using stage = await Stage.start();
  await stage.send("a");
  await stage.advance(IDLE_MS - 1000);
  await settled(stage.node.cluster.trim(stage.entryOf("/jobs").streamId, 1));
  await stage.advance(15_000);
  expect(await stage.endings()).toEqual(["1 lost"]);
});

test("endings that the restored stream lacks are appended again, but not those that were dropped", async () => {
  using stage = await startWithSecondNode([TARGET]);
  await stage.run("kept");
  await stage.letAppend();
  const resume = stage.failAppends();
  await stage.run("dropped");
  await stage.set({ finishedJobs: null });
  resume();
  await stage.advance(RETRY_MS);
  await stage.set({ finishedJobs: TARGET });
  await stage.restoreAfter(2, async () => {
    await stage.run("again");
    expect(await stage.endings()).toHaveLength(2);
  });
  await stage.restoreAfter(2, async () => {});
  expect(await stage.endings()).toEqual(["kept succeeded", "again succeeded"]);
});

test("endings that the restored queue still holds are not appended again if the stream has them", async () => {
  using stage = await startWithSecondNode([TARGET]);
  await stage.run("a");
  await stage.restoreAfter(1, async () => {
    await stage.run("b");
    await stage.letAppend();
  });
  await stage.run("c");
  expect(await stage.endings()).toEqual(["a succeeded", "b succeeded", "c succeeded"]);
});

describe.each([{ partitions: 4 }, { minSegments: 4, maxSegments: 4 }])("a topic with %j", (shape) => {
  const keyedJobs = (prefix: string) => Array.from({ length: 12 }, (_, at) => job(`${prefix}${at}`, {}, at === 0 ? null : `key ${at}`));

  test("gets again only what some of its partitions have lost", async () => {
    using stage = await startWithSecondNode([], shape);
    await stage.run(...keyedJobs("a"));
    await stage.letAppend();
    const { view } = stage.node.metadata;
    expect(new Set(view.topics.activeOf(view.topics.byName(TARGET)).map(({ name }) => ownerOf(stage.node, name))).size).toBe(2);
    let before: string[] = [];
    await stage.restoreAfter(2, async () => {
      for (const prefix of "bc") {
        await stage.run(...keyedJobs(prefix));
        before = await stage.endings();
      }
    });
    expect([before.length, await stage.endings()]).toEqual([36, before]);
    expect(await stage.describe()).toMatchObject({ stalled: null });
  });

  test("gets a batch again if a rejection as fenced has left partitions without it", async () => {
    using stage = await startWithSecondNode([], shape);
    await stage.run(...keyedJobs("a"));
    spyOn(stage.node.cluster, "append").mockImplementationOnce(() => Promise.reject(new PicoError("fenced", "a later epoch")));
    await stage.advance(RETRY_MS);
    expect(await stage.endings()).toHaveLength(12);
  });
});

test("an ending whose job the restored source lacks does not get the body of a later job", async () => {
  using stage = await startWithSecondNode(["/jobs", TARGET]);
  await stage.restoreAfter(2, async () => {
    await stage.run("gone");
    await stage.send("x", "y");
    using _ = spyOn(Intake.prototype, "lookAhead").mockResolvedValue();
    await stage.purge();
  });
  await stage.run("new");
  expect(await stage.documents()).toMatchObject([{ bodyOmitted: true }, { outcome: "purged", count: 2 }, { bodyText: "new" }]);
});

test("a dead letter that is appended again after a restore gets no second record", async () => {
  using stage = await startWithSecondNode(["/jobs/dead"]);
  await stage.send("a");
  await stage.restoreAfter(2, async () => {
    await stage.rejectAll();
    await stage.letAppend();
  });
  expect([await stage.describe(), await stage.endings()]).toMatchObject([{ dead: 1 }, ["a dead"]]);
});

test.each([
  ["storage_failed", { result: 7 }],
  ["corrupt", { resultOmitted: true }],
] as const)("if one read of a result fails with %s, the record has %j", async (code, expected) => {
  using stage = await Stage.start();
  const [ref] = await stage.send(job("a", { "pico-output": "true" }));
  const [{ receipt }] = await stage.receive();
  await settled(stage.jobs.report(ref, { receipt, seq: null, isStart: false, progress: [], result: "7" }));
  await settled(stage.jobs.openOutput(ref));
  await stage.settle({ ack: [receipt] });
  using reads = spyOn(ClusterStreams.prototype, "requireTails").mockRejectedValueOnce(new PicoError(code, "the read has failed"));
  await stage.advance(500);
  await stage.advance(RETRY_MS);
  expect(reads.mock.calls[0]?.[0]).toStartWith("/jobs/output/");
  expect(await stage.documents()).toMatchObject([expected]);
});
