/** When a batch starts, on a clock that only the test advances. The rules that Python shares are in `test/e2e/worker-rules/batches`. */
import { expect, test } from "bun:test";
import type { BatchHandler, JobBatch, QueueMessage, Tracing, WorkBatchOptions } from "../../../src/client/index.ts";
import { LEASE_MS, ScriptedQueue, WITH_OUTPUT } from "./scripted-queue.ts";

const receipts = (from: number, to: number, attempt = 1): string[] =>
  Array.from({ length: to - from }, (_, at) => `${from + at}.${attempt}`);

/** By default, each batch runs until `endBatch` is called. */
function startWorker(options: WorkBatchOptions, handler?: BatchHandler, tracing?: Tracing) {
  const server = new ScriptedQueue(tracing);
  const batches: string[] = [];
  const running: (() => void)[] = [];
  const stopping = new AbortController();
  const working = server.queue.workBatch(
    (jobs, batch) => {
      batches.push(jobs.map((job) => job.seq).join(" "));
      return handler === undefined ? new Promise<void>((resolve) => running.push(resolve)) : handler(jobs, batch);
    },
    { onError: (error) => server.errors.push(String(error)), signal: stopping.signal, ...options },
  );
  async function endBatch(): Promise<void> {
    running.shift()?.();
    await server.clock.advance(1);
  }
  return { server, batches, endBatch, stopping, working };
}

test("a batch waits from its first job on, and its leases are extended meanwhile", async () => {
  const { server, batches } = startWorker({ waitMs: LEASE_MS });
  await server.clock.advance(5000);
  await server.deliver("0.1");
  await server.clock.advance(LEASE_MS - 100);
  await server.deliver("1.1");
  expect(batches).toEqual([]);
  expect(server.extended).toContain("0.1");
  await server.clock.advance(100);
  expect(batches).toEqual(["0 1"]);
  expect(server.errors).toEqual([]);
});

test("a worker whose batches all run receives nothing, and its next batch is full", async () => {
  const { server, batches, endBatch } = startWorker({ size: 4, waitMs: 100 });
  await server.deliver("0.1");
  await server.clock.advance(100);
  await server.deliver(receipts(1, 10));
  expect([batches, server.readyCount]).toEqual([["0"], 9]);
  await endBatch();
  expect([batches, server.readyCount]).toEqual([["0", "1 2 3 4"], 5]);
});

test("concurrency counts batches, however small they are", async () => {
  const { server, batches, endBatch } = startWorker({ size: 4, concurrency: 2 });
  for (const receipt of receipts(0, 4)) await server.deliver(receipt);
  expect([batches, server.readyCount]).toEqual([["0", "1"], 2]);
  await endBatch();
  expect(batches).toEqual(["0", "1", "2 3"]);
});

test("a job that has failed does not wait for the batch that is filling", async () => {
  const { server, batches } = startWorker({ waitMs: 5000, concurrency: 2 }, () => {});
  await server.deliver(["0.1", "1.2", "2.1", "3.2"]);
  expect(batches).toEqual(["1", "3"]);
  await server.clock.advance(5000);
  expect(batches).toEqual(["1", "3", "0 2"]);
});

test("jobs that have failed and cannot start are released", async () => {
  const { server, batches } = startWorker({});
  await server.deliver(receipts(0, 3, 2));
  expect([batches, server.outcomes]).toEqual([["0"], ["release 1.2", "release 2.2"]]);
});

test("a stop releases the jobs that wait for another batch", async () => {
  const { server, batches, endBatch, stopping, working } = startWorker({});
  await server.deliver(["0.2", "1.1", "2.1"]);
  stopping.abort();
  await server.clock.advance(1);
  await endBatch();
  await working;
  expect([batches, server.outcomes]).toEqual([["0"], ["release 1.1", "release 2.1", "ack 0.2"]]);
});

test("a crash suspect ends the wait of the batch that is filling, and runs after it", async () => {
  const { server, batches, endBatch } = startWorker({ waitMs: 5000, concurrency: 2 });
  await server.deliver("0.1");
  await server.deliver("1.2", { alone: true });
  expect([batches, server.outcomes]).toEqual([["0"], ["release 1.2"]]);
  await endBatch();
  await server.deliver("1.2", { alone: true });
  await server.deliver("2.1");
  expect([batches, server.readyCount]).toEqual([["0", "1"], 1]);
});

test("a batch starts although the server does not respond to the check of its leases", async () => {
  const { server, batches } = startWorker({ waitMs: 100 });
  server.checkReply = "hang";
  await server.deliver("0.1");
  await server.clock.advance(1200);
  expect([batches, server.checks]).toEqual([["0"], [["0.1"]]]);
});

test("the timeout starts with the batch, and frees its slot although the handler still runs", async () => {
  const { server, batches } = startWorker({ waitMs: 1000, timeoutMs: 500 });
  await server.deliver(receipts(0, 2));
  await server.clock.advance(1400);
  expect(server.outcomes).toEqual([]);
  await server.clock.advance(200);
  expect(server.errors).toEqual([expect.stringContaining("timed out"), expect.stringContaining("timed out")]);
  await server.deliver("2.2");
  expect(batches).toEqual(["0 1", "2"]);
  await server.clock.advance(LEASE_MS);
  expect(server.outcomes.slice(0, 2)).toEqual(["retry 0.1", "retry 1.1"]);
});

test("in an ordered queue, the jobs keep their leases while a handler that has timed out still runs", async () => {
  const { server, endBatch } = startWorker({ timeoutMs: 500 });
  await server.deliver(receipts(0, 2), { ordered: true });
  await server.clock.advance(5000);
  expect([server.errors.length, server.outcomes]).toEqual([2, []]);
  await endBatch();
  expect(server.outcomes).toEqual(["ack 0.1", "ack 1.1"]);
});

test("a job whose result is already stored is acknowledged, and the others run without it", async () => {
  const { server, batches } = startWorker({ size: 2, waitMs: 1000 }, () => {});
  server.outputReply = { status: "finished" };
  await server.deliver("0.1", { ...WITH_OUTPUT, redelivered: true });
  await server.deliver("1.1");
  expect([batches, server.outcomes.toSorted()]).toEqual([["1"], ["ack 0.1", "ack 1.1"]]);
});

test("each job has its own trace, which covers the handler and ends with the job's outcome", async () => {
  const events: string[] = [];
  const tracing: Tracing = {
    async attempt({ message }, run) {
      await Promise.resolve();
      events.push(`begin ${message.seq}`);
      events.push(`end ${message.seq}: ${await run().then(() => "ok", String)}`);
    },
  };
  const handler: BatchHandler = (jobs, batch) => {
    events.push("handler");
    for (const job of jobs.slice(1)) batch.fail(job, "declined");
  };
  await startWorker({}, handler, tracing).server.deliver(receipts(0, 2));
  expect(events.slice(0, 3)).toEqual(["begin 0", "begin 1", "handler"]);
  expect(events.slice(3).toSorted()).toEqual(["end 0: ok", "end 1: declined"]);
});

test("the handler may change its array, and a call after its end is refused", async () => {
  const calls: { readonly job: QueueMessage; readonly batch: JobBatch }[] = [];
  const { server } = startWorker({}, (jobs, batch) => calls.push(...jobs.splice(0).map((job) => ({ job, batch }))));
  await server.deliver(receipts(0, 2));
  expect(server.outcomes).toEqual(["ack 0.1", "ack 1.1"]);
  expect(calls).toHaveLength(2);
  for (const { job, batch } of calls) expect(() => batch.fail(job, "late")).toThrow("after the handler had ended");
});

test.each([
  [{ size: 0 }, "size"],
  [{ size: 1001 }, "from 1 to 1000"],
  [{ size: "10" }, "size"],
  [{ waitMs: -1 }, "waitMs"],
  [{ timeoutMs: 0 }, "timeoutMs"],
  [{ concurrency: 101 }, "make 10100 jobs at a time"],
  [{ batchSize: 10 }, 'workBatch has no option "batchSize"; use size, waitMs'],
])("the options %j are refused", async (options, text) => {
  const working = new ScriptedQueue().queue.workBatch(() => {}, options as WorkBatchOptions);
  await expect(working).rejects.toMatchObject({ code: "bad_request", message: expect.stringContaining(text) });
});
