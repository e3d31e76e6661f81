/** A 503 makes nodes and clients repeat a request, so it must not follow an effect. */
import { expect, spyOn, test } from "bun:test";
import { unavailable } from "../../../../src/lib/errors.ts";
import { Coordinator } from "../../../../src/services/queues/coordinator/coordinator.ts";
import { Intake } from "../../../../src/services/queues/core/intake/intake.ts";
import { MustRunFlag } from "../../../../src/services/queues/core/must-run-flag.ts";
import { DeadLetterAppender } from "../../../../src/services/queues/dead-letters/appender.ts";
import { Outputs } from "../../../../src/services/queues/results/outputs.ts";
import { Steps } from "../../../../src/services/queues/workflows/steps/steps.ts";
import { quiet } from "../../../support/manual-clock.ts";
import { PayloadCluster } from "../../payloads/payload-cluster.ts";
import { JobRequests } from "../job-requests.ts";

const DAY_MS = 86_400_000;

/** Ends the queue's coordinator, as a stop or a move does, when the next call of the method has finished. */
async function endAfter(queue: JobRequests, prototype, method: string) {
  using describes = spyOn(Coordinator.prototype, "describe");
  await queue.describe();
  const [coordinator] = describes.mock.contexts;
  const original = prototype[method];
  return spyOn(prototype, method).mockImplementationOnce(async function (...values) {
    await original.apply(this, values);
    coordinator.end();
  });
}

test.each([
  ["POST", "/purge", { purged: 1 }, ["dead", "purged"]],
  ["POST", "/redrive", { redriven: 1 }, ["ready", "delayed"]],
  ["POST", "/messages/DELAYED/retry", { changed: true }, ["dead", "ready"]],
  ["POST", "/messages/DEAD/retry", { changed: true }, ["ready", "delayed"]],
  ["POST", "/messages/DELAYED/cancel?state=delayed", { changed: true }, ["dead", "cancelled"]],
  ["DELETE", "/messages/DELAYED", { changed: true }, ["dead", "cancelled"]],
])("%s %s returns its result if the coordinator ends after the change", async (method, path, result, fates) => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  const dead = await queue.post({ output: true });
  await queue.rejectAll();
  const delayed = await queue.post({ id: "a", output: true, delayMs: DAY_MS });
  using _end = await endAfter(queue, Outputs.prototype, "catchUp");
  expect(await queue.call(method, path.replace("DELAYED", delayed).replace("DEAD", dead))).toMatchObject(result);
  expect(await queue.fates(dead, delayed)).toEqual(fates);
});

test("a purge gets 503 if the coordinator ends before it, or if its record is rejected", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  const ref = await queue.post();
  using _end = await endAfter(queue, Intake.prototype, "lookAhead");
  expect(await queue.errorOf("POST", "/purge")).toStartWith("503");
  expect(await queue.fates(ref)).toEqual(["ready"]);
  spyOn(queue.node.core.streams, "append").mockImplementationOnce(() => Promise.reject(unavailable("the stream has moved")));
  expect(await queue.errorOf("POST", "/purge")).toStartWith("503");
  expect(await queue.fates(ref)).toEqual(["ready"]);
});

test("a retry that has ended a sleep, but not woken its job, has an unknown outcome", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  const ref = await queue.post();
  const { receipt } = await queue.receiveOne();
  await queue.call("POST", `/messages/${ref}/steps`, { receipt, from: 0, step: { type: "sleep", name: "night", ms: DAY_MS } });
  await queue.settle({ snooze: [{ receipt, delayMs: DAY_MS }] });
  using _end = await endAfter(queue, Steps.prototype, "endSleeps");
  expect(await queue.errorOf("POST", `/messages/${ref}/retry`)).toStartWith("500 the request may have taken effect");
});

test.each([
  ["/redrive", undefined],
  ["/purge", { dead: true }],
])("%s gets 503 for a letter that is not stored only if it has taken no other", async (path, body) => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  await queue.post();
  await queue.rejectAll();
  await queue.dead();
  using _unstored = spyOn(DeadLetterAppender.prototype, "flush").mockResolvedValue(1);
  expect(await queue.errorOf("POST", path, body)).toMatch(/^500 .*took 1 dead letters/);
  expect(await queue.errorOf("POST", path, body)).toMatch(/^503 .*took 0 dead letters/);
});

test("if a coordinator rejects a purge, a redrive or a retry, its peer responds with 503", async () => {
  await using cluster = new PayloadCluster();
  const atOwner = new JobRequests(cluster, await cluster.start(1));
  await atOwner.call("PUT", "");
  const job = `/messages/${await atOwner.post()}`;
  const elsewhere = new JobRequests(cluster, await cluster.start(2));
  using _failing = spyOn(Intake.prototype, "lookAhead").mockImplementation(() => Promise.reject(unavailable("it has moved")));
  for (const path of ["/purge", "/redrive", `${job}/retry`]) expect((await elsewhere.fetch("POST", path)).status, path).toBe(503);
  expect((await elsewhere.fetch("DELETE", job)).status).toBe(503);
});

test("a stored cancel whose later step fails still waits for the flag that gets its ending recorded after a crash", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, { finishedJobs: "/finished" });
  const ref = await queue.post({ output: true });
  const events: string[] = [];
  using _failing = spyOn(Outputs.prototype, "catchUp").mockImplementationOnce(() => Promise.reject(unavailable("it has moved")));
  using _slowFlag = spyOn(MustRunFlag.prototype, "setFor").mockImplementationOnce(async () => {
    for (let turn = 0; turn < 100; turn++) await quiet();
    events.push("flag");
  });
  expect(await queue.call("DELETE", `/messages/${ref}`)).toMatchObject({ changed: true });
  expect(events).toEqual(["flag"]);
});
