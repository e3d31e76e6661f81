/** Values that JSON cannot carry: undefined, which is stored as null, and dates. */
import { expect, test } from "bun:test";
import { z } from "zod";
import { route, unchecked } from "../../../../src/client/index.ts";
import { QUIETLY, useSharedNode } from "./shared-node.ts";

const { client, newQueue } = useSharedNode();
const OptionalDate = z.coerce.date().optional();

test("a missing result or report is not coerced from null", async () => {
  const queue = await newQueue({ body: z.null(), result: OptionalDate, progress: OptionalDate });
  const ref = await queue.send(null);
  await queue.work((job) => job.report(undefined), QUIETLY);
  const reports: unknown[] = [];
  expect(await queue.job(ref).result({ onProgress: (report) => reports.push(report) })).toBeUndefined();
  expect(reports).toStrictEqual([undefined]);
});

test("a child's missing result is not coerced from null", async () => {
  const parents = await newQueue({ body: z.null() });
  const children = await newQueue({ body: z.null(), result: OptionalDate });
  await parents.send(null);
  let results: unknown[] = [];
  const parent = parents.handler(async (job) => {
    results = [await job.call("one", children, null), await job.callEach("many", children, [{ value: null }])];
  });
  const child = children.handler(() => undefined);
  await client().work(...route(parent, child), { ...QUIETLY, sleepAfterMs: 0 });
  expect(results).toEqual([undefined, [{ status: "fulfilled", value: undefined }]]);
});

test.each([
  ["void", z.void(), true],
  ["optional", z.string().optional(), true],
  ["coerced and optional", OptionalDate, null],
  ["one with a default", z.number().default(3), 3],
])("a signal without a value differs from a timeout if its schema is %s", async (_case, go, expected) => {
  const queue = await newQueue({ body: z.null(), result: unchecked(), signals: { go } });
  const job = queue.job(await queue.send(null));
  await job.signal("go", undefined);
  await queue.work(async (message) => ({ value: await message.waitFor("go", 60_000) }), QUIETLY);
  expect(await job.result()).toStrictEqual({ value: expected });
});

test.each([
  ["boolean", z.boolean(), true],
  ["unchecked", unchecked(), true],
  ["void", z.void(), true],
  ["null", z.null(), null],
])("a signal without a value is the same from a typed and an untyped sender if its schema is %s", async (_case, go, expected) => {
  const queue = await newQueue({ body: z.null(), result: unchecked(), signals: { go } });
  const ref = await queue.send(null);
  await queue.job(ref).signal("go:typed");
  await client().queue(queue.name).job(ref).signal("go:untyped");
  expect((await queue.job(ref).steps()).map(({ value }) => value)).toEqual([true, true]);
  await queue.work(async (job) => [await job.waitFor("go:typed", 60_000), await job.waitFor("go:untyped", 60_000)], QUIETLY);
  expect(await queue.job(ref).result()).toEqual([expected, expected]);
});

test("neither undefined nor null becomes an approval", async () => {
  const queue = await newQueue({ body: z.null(), result: unchecked(), signals: { approval: z.boolean().optional() } });
  const job = queue.job(await queue.send(null));
  await expect(job.signal("approval", undefined)).rejects.toThrow("would look like the timeout");
  await job.signal("approval", null as never);
  await queue.work((order) => order.waitFor("approval", 60_000), QUIETLY);
  expect(await job.result()).toBeNull();
});

test.each([
  ["a date", z.date(), new Date(0), true],
  ["a nested date", z.object({ times: z.array(z.date()) }), { times: [new Date(0)] }, true],
  ["another mistake", z.number(), new Date(0), false],
])("a reader's error for %s mentions the JSON form only if that is the cause", async (_case, result, value, hasHint) => {
  const queue = await newQueue({ body: z.null(), result });
  const ref = await queue.send(null);
  await queue.work(() => value, QUIETLY);
  const { message } = await queue
    .job(ref)
    .result()
    .catch((error) => error);
  expect(message).toStartWith(`invalid result in queue ${queue.name}`);
  expect(message.includes("its schema must accept that form, such as a string for a Date")).toBe(hasHint);
});
