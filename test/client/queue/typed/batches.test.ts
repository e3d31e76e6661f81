import { expect, test } from "bun:test";
import { z } from "zod";
import { PermanentError } from "../../../../src/client/index.ts";
import { deadErrors, QUIETLY, useSharedNode } from "./shared-node.ts";

const { client, newQueue } = useSharedNode();

test("a batch has parsed jobs with their own results, and an invalid body fails alone, before the handler", async () => {
  const queue = await newQueue({ body: z.string().transform(Number), result: z.number() });
  const first = await queue.send("1");
  await client().queue(queue.name).send({ unexpected: true });
  const last = await queue.send("2");
  const batches: number[][] = [];
  await queue.workBatch((jobs, batch) => {
    batches.push(jobs.map((job) => job.data));
    for (const job of jobs) batch.succeed(job, 10 * job.data);
  }, QUIETLY);
  expect(batches).toEqual([[1, 2]]);
  expect([await queue.job(first).result(), await queue.job(last).result()]).toEqual([10, 20]);
  expect(await deadErrors(queue)).toEqual([expect.stringContaining(`invalid body in queue ${queue.name}`)]);
});

test("the handler is not called if no body is valid", async () => {
  const queue = await newQueue({ body: z.string() });
  await client().queue(queue.name).send(1);
  let callCount = 0;
  await queue.workBatch(() => callCount++, QUIETLY);
  expect(callCount).toBe(0);
  expect(await deadErrors(queue)).toHaveLength(1);
});

test("a handler that is not a function is refused", async () => {
  const queue = await newQueue({ body: z.string() });
  await expect(queue.workBatch({ size: 10 } as never)).rejects.toThrow("pass a function");
});

test("a job that gets no result succeeds, and both a warning and its result name batch.succeed", async () => {
  const queue = await newQueue({ body: z.number(), result: z.number() });
  const batched = [await queue.send(2), await queue.send(3)];
  const warnings: string[] = [];
  await queue.workBatch((_jobs, _batch) => {}, { ...QUIETLY, onError: (error) => warnings.push(String(error)) });
  expect(warnings).toEqual([expect.stringContaining("call batch.succeed(job, result)")]);
  for (const ref of batched) {
    await expect(queue.job(ref).result()).rejects.toThrow("call batch.succeed(job, result)");
    expect((await queue.job(ref).describe()).outcome).toBe("succeeded");
  }
});

test("an optional result is undefined if the handler returns nothing, and an error if it returns a value", async () => {
  const queue = await newQueue({ body: z.number(), result: z.number().optional() });
  const warnings: unknown[] = [];
  const options = { ...QUIETLY, onError: (error) => warnings.push(error) };
  const silent = await queue.send(1);
  await queue.workBatch(() => {}, options);
  expect([await queue.job(silent).result(), warnings]).toEqual([undefined, []]);
  const returned = await queue.send(2);
  await queue.workBatch((jobs) => jobs.map((job) => job.data), options);
  const error = { name: "JobError", outcome: "succeeded", message: expect.stringContaining("batch.succeed") };
  await expect(queue.job(returned).result()).rejects.toMatchObject(error);
});

test("a PermanentError counts for the only valid job of a batch", async () => {
  const queue = await newQueue({ body: z.string() });
  await client().queue(queue.name).send(1);
  await queue.send("valid");
  await queue.workBatch(() => Promise.reject(new PermanentError("no such address")), QUIETLY);
  expect((await deadErrors(queue)).sort()).toEqual([expect.stringContaining("invalid body"), "no such address"]);
});
