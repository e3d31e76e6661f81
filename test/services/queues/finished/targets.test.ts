/** The streams that `finishedJobs` may name, and what happens while one takes no records. */

import { expect, spyOn, test } from "bun:test";
import { Intake } from "../../../../src/services/queues/core/intake/intake.ts";
import { outputName } from "../../../../src/services/queues/definitions/output-streams.ts";
import { settled } from "../../../support/manual-clock.ts";
import { silentLog } from "../../../support/silent-log.ts";
import { append, propose } from "../../ownership/node-group.ts";
import { PayloadCluster } from "../../payloads/payload-cluster.ts";
import { JobRequests } from "../job-requests.ts";
import { TRIM_MS } from "../reader-steps.ts";
import { addQueue, FINISHED, nextPass, runJobs, startWithSleeper, storedOffsets } from "../trimming/thinning/stage.ts";
import { job, RETRY_MS, Stage, TARGET } from "./stage.ts";

const messageOf = (request: Promise<unknown>) => request.then(String, ({ message }) => message);
const close = (node) => settled(append(node, TARGET, "", { records: [], close: true, mimeType: null }));
const withoutLookahead = () => spyOn(Intake.prototype, "lookAhead").mockResolvedValue();

test("the source, the dead letters, outputs and internal streams are refused", async () => {
  using stage = await Stage.start();
  const queueId = stage.node.metadata.view.streamByName("queue jobs")?.streamId ?? 0;
  const problems = {
    "/jobs": "is the queue's source",
    "/jobs/dead": "deadLetters",
    [outputName("/jobs", queueId, { segmentId: 0, offset: 0, timestampMs: 1_790_000_000_000 })]: "output",
    "/_sys/audit": "reserved",
    "queue jobs": "name",
    "": "name",
  };
  for (const [finishedJobs, problem] of Object.entries(problems)) expect(await messageOf(stage.set({ finishedJobs }))).toContain(problem);
  expect(await messageOf(stage.set({ deadLetters: TARGET }))).toContain("cannot also be");
});

test("queues may form a chain, but no cycle", async () => {
  using stage = await Stage.start();
  const { queues } = stage.node;
  await settled(queues.create("second", { source: TARGET, finishedJobs: "/third" }));
  expect(await messageOf(settled(queues.create("third", { finishedJobs: "/jobs" })))).toContain("lead back");
  expect(await messageOf(settled(queues.update("second", { finishedJobs: "/jobs" })))).toContain("lead back");
  await stage.run("a");
  await stage.letAppend();
  expect(await settled(queues.describe("second"))).toMatchObject({ ready: 1 });
});

test("a deleted stream is created again, and a compacted one gets a key for each record", async () => {
  using stage = await Stage.start();
  await settled(stage.node.cluster.delete(TARGET));
  await stage.run("a");
  expect(await stage.endings()).toEqual(["a succeeded"]);
  await propose(stage.node, { type: "set_options", scopeId: stage.entryOf(TARGET).streamId, options: { compact: true }, retention: {} });
  await stage.run("b", "c", job("d", {}, "own"));
  expect(new Set((await stage.records()).map(({ key }) => key && Buffer.from(key).toString())).size).toBe(4);
});

test("while the stream is closed, neither jobs nor redriven letters are trimmed, and another stream then gets them", async () => {
  using stage = await Stage.start();
  const starts = () => ["/jobs", "/jobs/dead"].map((name) => stage.entryOf(name).startOffset);
  await close(stage.node);
  await stage.send("a");
  await stage.rejectAll();
  await settled(stage.node.queues.redrive("jobs"));
  await stage.ackAll();
  await stage.advance(2 * TRIM_MS);
  expect([starts(), (await stage.describe()).stalled]).toEqual([[0, 0], expect.stringMatching(/to \/finished.*closed/)]);
  await stage.set({ finishedJobs: "/other" });
  await stage.advance(RETRY_MS);
  expect(await stage.endings("/other")).toEqual(["a dead", "a succeeded"]);
  await stage.advance(2 * TRIM_MS);
  expect([starts(), (await stage.describe()).stalled]).toEqual([[1, 1], null]);
});

test("waiting endings count towards the budget of entries, until the setting is turned off", async () => {
  await using cluster = new PayloadCluster();
  cluster.budgets = { ...cluster.budgets, queueEntries: 2 };
  const queue = await JobRequests.create(cluster, { finishedJobs: TARGET });
  await close(queue.node.core);
  for (const body of "abc") {
    await queue.send(body);
    await queue.ackAll();
    await cluster.clock.advance(300);
  }
  expect(await queue.describe()).toMatchObject({ succeeded: 2, stalled: expect.stringMatching(/closed.*filled the queue's memory/) });
  expect(await queue.call("PATCH", "", { finishedJobs: null })).toMatchObject({ stalled: null });
  await queue.ackAll();
  await cluster.clock.advance(2 * TRIM_MS);
  expect(await storedOffsets(queue)).toEqual([]);
});

test("thinning keeps the jobs whose endings wait, and a purge skips its gaps", async () => {
  await using cluster = new PayloadCluster();
  const { queue } = await startWithSleeper(cluster);
  await queue.call("PATCH", "", { finishedJobs: TARGET });
  await close(queue.node.core);
  await runJobs(queue, 3, "waiting");
  await nextPass(queue);
  expect(await storedOffsets(queue)).toEqual([0, FINISHED + 1, FINISHED + 2, FINISHED + 3]);
  using _ = withoutLookahead();
  const second = await addQueue(queue, "second", { finishedJobs: "/other" });
  await second.call("POST", "/purge");
  await cluster.clock.advance(1000);
  expect((await queue.eventsOf("/other")).map(({ bodyText }) => bodyText)).toEqual(["sleeper", "waiting", "waiting", "waiting"]);
});

test("a purged backlog takes several batches, leaves out a cancelled job, and counts what is trimmed meanwhile", async () => {
  using stage = await Stage.start();
  using _ = withoutLookahead();
  const bodies = Array.from({ length: 4100 }, (_, at) => `n${at}`);
  const refs = await stage.send(...bodies);
  await settled(stage.jobs.change(refs[10], "cancel"));
  await stage.purge();
  await settled(stage.node.cluster.trim(stage.entryOf("/jobs").streamId, 3));
  const purged = bodies.filter((_, at) => at >= 3 && at !== 10).map((body) => `${body} purged`);
  expect(await stage.endings()).toEqual(["n10 cancelled", "3 purged", ...purged]);
});

test("the description says when a slow stream is a minute behind", async () => {
  using stage = await Stage.start();
  const slowAppend = Promise.withResolvers();
  await stage.run("a");
  using _ = spyOn(stage.node.cluster, "append").mockReturnValue(slowAppend.promise);
  await stage.advance(30_000);
  expect((await stage.describe()).stalled).toBeNull();
  await stage.advance(31_000);
  expect((await stage.describe()).stalled).toContain("more than a minute behind");
  slowAppend.resolve();
  await stage.letAppend();
  expect((await stage.describe()).stalled).toBeNull();
});

test("a batch that has failed is repeated without reading its jobs again", async () => {
  using stage = await Stage.start();
  const repair = stage.failAppends();
  await stage.run(job("a", {}, "key"));
  await stage.letAppend();
  await settled(stage.node.cluster.trim(stage.entryOf("/jobs").streamId, 1));
  expect(stage.entryOf("/jobs").startOffset).toBe(1);
  repair();
  await stage.advance(RETRY_MS);
  expect(await stage.endings()).toEqual(["a succeeded"]);
});

test.each([
  ["turning the setting off", (stage) => stage.set({ finishedJobs: null })],
  ["deleting the queue", (stage) => settled(stage.node.queues.delete("jobs"))],
])("%s logs that it drops endings", async (_, drop) => {
  using warn = spyOn(silentLog, "warn");
  using stage = await Stage.start();
  stage.failAppends();
  await stage.run("a");
  await stage.letAppend();
  await drop(stage);
  expect(warn).toHaveBeenCalledWith(expect.stringContaining("drops endings"), { queue: "jobs" });
});
