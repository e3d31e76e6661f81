import { expect, spyOn, test } from "bun:test";
import { listMessageMoveTasks, startMessageMoveTask } from "../../../src/api/sqs/actions/move-tasks.ts";
import { Call } from "../../../src/api/sqs/call.ts";
import { Input } from "../../../src/api/sqs/wire/input.ts";
import { NO_AUDITOR } from "../../../src/services/audit/acts.ts";
import { ErasedJobRemoval } from "../../../src/services/queues/service/erased-job-removal.ts";
import { DEAD_LETTER_QUEUE_LABEL } from "../../../src/wire/queue-settings.ts";
import { PayloadCluster } from "../../services/payloads/payload-cluster.ts";
import { createSibling, postDead, WITH_DEAD_LETTER_QUEUE } from "../../services/queues/erasure/erasing.ts";
import { JobRequests } from "../../services/queues/job-requests.ts";
import { bodiesOf, QueueRequests } from "../../services/queues/queue-requests.ts";
import { commit } from "../../services/queues/reader-steps.ts";
import { deadJob, kill, step } from "../../services/queues/recovery/dead-jobs.ts";
import { Family } from "../../services/queues/workflows/children/family.ts";
import { eventually } from "../../support/eventually.ts";
import { silentLog } from "../../support/silent-log.ts";
import type { Json } from "./support/raw-client.ts";

test("a move task whose node stops during a receive is not reported as completed", async () => {
  await using cluster = new PayloadCluster();
  const queue = await QueueRequests.create(cluster);
  await queue.send("a");
  const { queues, holds, metadata } = queue.node.core;
  const stop = new AbortController();
  const receive = queues.receive.bind(queues);
  queues.receive = (...values) => {
    stop.abort();
    return receive(...values);
  };
  const context: Json = {
    clock: cluster.clock,
    log: silentLog,
    auditor: NO_AUDITOR,
    queues,
    holds,
    metadata,
    recentSettings: new Map(),
    stopping: stop.signal,
  };
  const exchange: Json = { grant: null, forwarded: null, headers: {}, request: { signal: new AbortController().signal } };
  const call = new Call(context, exchange, new Input({ SourceArn: "arn:aws:sqs:us-east-1:000000000000:jobs" }), "task");
  await startMessageMoveTask(call);
  const latest = async () => ((await listMessageMoveTasks(call)) as Json).Results[0];
  await eventually("the task has ended", async () => (await latest()).Status !== "RUNNING");
  expect(await latest()).toMatchObject({ Status: "FAILED", FailureReason: expect.stringContaining("has stopped") });
  expect(await queue.describe()).toMatchObject({ ready: 1 });
});

test("a move task goes on after the client that started it has gone", async () => {
  await using cluster = new PayloadCluster();
  const source = await QueueRequests.create(cluster);
  const destination = new QueueRequests(cluster, source.node, "other");
  await destination.call("PUT", "");
  await source.send("a");
  const { queues, holds, metadata } = source.node.core;
  const leaving = new AbortController();
  const stopping = new AbortController().signal;
  const context: Json = {
    clock: cluster.clock,
    log: silentLog,
    auditor: NO_AUDITOR,
    queues,
    holds,
    metadata,
    recentSettings: new Map(),
    stopping,
  };
  const exchange: Json = { grant: null, forwarded: null, headers: {}, request: { signal: leaving.signal } };
  const arn = "arn:aws:sqs:us-east-1:000000000000";
  const call = new Call(context, exchange, new Input({ SourceArn: `${arn}:jobs`, DestinationArn: `${arn}:other` }), "task");
  await startMessageMoveTask(call);
  leaving.abort();
  const latest = async () => ((await listMessageMoveTasks(call)) as Json).Results[0];
  await eventually("the task has ended", async () => (await latest()).Status !== "RUNNING");
  expect(await latest()).toMatchObject({ Status: "COMPLETED", ApproximateNumberOfMessagesMoved: 1 });
  expect(await destination.describe()).toMatchObject({ ready: 1 });
});

test("a move task skips a child whose parent has gone on without it, and says so", async () => {
  await using family = await Family.create();
  const { cluster, children } = family;
  const failed = new QueueRequests(cluster, children.node, "failed");
  await failed.call("PUT", "");
  await children.call("PATCH", "", { deadLetters: "/failed", labels: { [DEAD_LETTER_QUEUE_LABEL]: "failed" } });
  const parent = await family.calling();
  await kill(children, await children.receiveOne());
  await family.untilOpen(parent, 0);
  await family.store(parent, step("refund"));
  await deadJob(children);
  const { queues, holds, metadata } = children.node.core;
  const { signal } = new AbortController();
  const context: Json = {
    clock: cluster.clock,
    log: silentLog,
    auditor: NO_AUDITOR,
    queues,
    holds,
    metadata,
    recentSettings: new Map(),
    stopping: signal,
  };
  const exchange: Json = { grant: null, forwarded: null, headers: {}, request: { signal } };
  const call = new Call(context, exchange, new Input({ SourceArn: "arn:aws:sqs:us-east-1:000000000000:failed" }), "task");
  await startMessageMoveTask(call);
  const latest = async () => ((await listMessageMoveTasks(call)) as Json).Results[0];
  await eventually("the task has ended", async () => (await latest()).Status !== "RUNNING");
  const reason = expect.stringContaining("gone on without them: 1.");
  expect(await latest()).toMatchObject({ Status: "COMPLETED", ApproximateNumberOfMessagesMoved: 1, FailureReason: reason });
  expect(await failed.describe()).toMatchObject({ ready: 1, leased: 0 });
  expect(await children.fates(...parent.refs)).toEqual(["dead"]);
});

test.each(["/jobs", "/failed"])("a move task makes no copy of a message that is being erased from %s", async (erased) => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, { deadLetters: "/failed", labels: { [DEAD_LETTER_QUEUE_LABEL]: "failed" } });
  await new QueueRequests(cluster, queue.node, "failed").call("PUT", "");
  await queue.post({ key: "ann", body: "secret" });
  await queue.post({ key: "bob", body: "other" });
  await queue.rejectAll();
  await queue.dead();
  const { queues, holds, metadata, erasures } = queue.node.core;
  using _held = spyOn(ErasedJobRemoval.prototype, "removeSome").mockResolvedValue(false);
  await cluster.during(erasures.start(erased, [Buffer.from("ann")]));

  const { signal } = new AbortController();
  const services = { clock: cluster.clock, log: silentLog, auditor: NO_AUDITOR, queues, holds, metadata };
  const context: Json = { ...services, recentSettings: new Map(), stopping: signal };
  const exchange: Json = { grant: null, forwarded: null, headers: {}, request: { signal } };
  const call = new Call(context, exchange, new Input({ SourceArn: "arn:aws:sqs:us-east-1:000000000000:failed" }), "task");
  await startMessageMoveTask(call);
  await eventually("the task has ended", async () => ((await listMessageMoveTasks(call)) as Json).Results[0].Status === "COMPLETED");
  expect(bodiesOf(await queue.receive())).toEqual(["other"]);
});

test("a move task keeps its messages out of a stream that a group reads, and they outlast their letters", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, WITH_DEAD_LETTER_QUEUE);
  const failed = await createSibling(queue, "failed");
  await commit(queue.node.core, 0);
  const refs = await postDead(queue, { body: "a" }, { body: "b" });
  const { queues, holds, metadata } = queue.node.core;
  const { signal } = new AbortController();
  const context: Json = {
    clock: cluster.clock,
    log: silentLog,
    auditor: NO_AUDITOR,
    queues,
    holds,
    metadata,
    recentSettings: new Map(),
    stopping: signal,
  };
  const exchange: Json = { grant: null, forwarded: null, headers: {}, request: { signal } };
  const call = new Call(context, exchange, new Input({ SourceArn: "arn:aws:sqs:us-east-1:000000000000:failed" }), "task");
  await startMessageMoveTask(call);
  const latest = async () => ((await listMessageMoveTasks(call)) as Json).Results[0];
  await eventually("the task has ended", async () => {
    await cluster.clock.advance(100);
    return (await latest()).Status !== "RUNNING";
  });
  expect(await latest()).toMatchObject({ Status: "COMPLETED", ApproximateNumberOfMessagesMoved: 2 });
  expect(await failed.receive()).toEqual([]);
  await queue.node.core.cluster.trim(metadata.view.streamByName("/failed")?.streamId ?? 0, 2);
  expect(await queue.refsReceived()).toEqual(refs);
  expect(bodiesOf(await queue.node.records("/jobs"))).toEqual(["a", "b"]);
});
