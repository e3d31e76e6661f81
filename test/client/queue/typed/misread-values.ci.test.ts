/** Values that JSON would turn into null, which a coercing schema would then read as 0 or as 1970. */
import { expect, test } from "bun:test";
import { z } from "zod";
import { JobError, JobWarning, route, unchecked } from "../../../../src/client/index.ts";
import { deadErrors, QUIETLY, useSharedNode } from "./shared-node.ts";

const { client, newQueue } = useSharedNode();
const CoercedDate = z.coerce.date();
const INVALID_DATE = new Date("31/01/2030");

const MISREAD = [
  ["an invalid Date", CoercedDate, INVALID_DATE, "cannot serialize an invalid Date"],
  ["a nested invalid Date", z.object({ due: CoercedDate }), { due: INVALID_DATE }, 'cannot serialize an invalid Date in member "due"'],
  ["NaN", z.coerce.number(), Number.NaN, "cannot serialize NaN"],
  ["a nested Infinity", z.array(z.number().nullable()), [1, 1 / 0], "cannot serialize Infinity in element 1"],
  ["an unchecked NaN", unchecked(), { total: Number.NaN }, 'cannot serialize NaN in member "total"'],
  ["undefined", CoercedDate, undefined, "is undefined"],
  ["an undefined element", z.object({ days: z.array(CoercedDate.optional()) }), { days: [undefined] }, "has an undefined element"],
];

test.each(MISREAD)("a result with %s is not stored, and its job does not run again", async (_case, result, value, problem) => {
  const queue = await newQueue({ body: z.null(), result }, { attemptsMax: 3 });
  const job = queue.job(await queue.send(null));
  const errors: unknown[] = [];
  await queue.work(() => value, { untilEmpty: true, onError: (error) => errors.push(error) });
  await expect(job.result()).rejects.toMatchObject({ name: "JobError", outcome: "succeeded" });
  expect(await job.describe()).toMatchObject({ outcome: "succeeded", attempts: 1 });
  expect(errors).toEqual([expect.any(JobWarning)]);
  expect(String(errors[0])).toContain(problem);
});

test.each(MISREAD)("a report with %s is skipped with one warning", async (_case, progress, value, problem) => {
  const queue = await newQueue({ body: z.null(), result: z.string(), progress });
  const job = queue.job(await queue.send(null));
  const errors: string[] = [];
  const reportTwice = (message) => Promise.all([message.report(value), message.report(value)]).then(() => "done");
  await queue.work(reportTwice, { untilEmpty: true, onError: (error) => errors.push(String(error)) });
  const reports: unknown[] = [];
  expect(await job.result({ onProgress: (report) => reports.push(report) })).toBe("done");
  expect([reports, errors]).toEqual([[], [expect.stringContaining(problem)]]);
});

test.each([
  ["undefined, if its schema keeps null", CoercedDate.nullable(), undefined, null],
  ["an undefined element, if its schema keeps null", z.array(z.string().nullish()), [undefined], [null]],
  ["an unchecked undefined element", unchecked(), [undefined], [null]],
  ["a bigint", z.coerce.bigint(), 5n, 5n],
])("a result may be %s", async (_case, result, value, expected) => {
  const queue = await newQueue({ body: z.null(), result });
  const job = queue.job(await queue.send(null));
  await queue.work(() => value, QUIETLY);
  expect(await job.result()).toStrictEqual(expected);
});

test.each([
  ["call", (job, children) => job.call("one", children, null)],
  ["callEach", (job, children) => job.callEach("many", children, [{ value: null }])],
])("%s rejects if a child's result is not stored, but not as if the child had failed", async (_method, call) => {
  const parents = await newQueue({ body: z.null() });
  const children = await newQueue({ body: z.null(), result: CoercedDate }, { attemptsMax: 3 });
  await parents.send(null);
  let runCount = 0;
  const child = children.handler(() => {
    runCount += 1;
    return INVALID_DATE;
  });
  const errors: unknown[] = [];
  const parent = parents.handler((job) => call(job, children));
  await client().work(...route(parent, child), { untilEmpty: true, sleepAfterMs: 0, onError: (error) => errors.push(error) });
  expect(await deadErrors(parents)).toEqual([expect.stringContaining("cannot serialize an invalid Date")]);
  expect([runCount, errors.some((error) => error instanceof JobError)]).toEqual([1, false]);
});

test("a signal without a value is refused if its schema would coerce null", async () => {
  const queue = await newQueue({ body: z.null(), signals: { paid: CoercedDate, seen: CoercedDate.nullable() } });
  const job = queue.job(await queue.send(null));
  await expect(job.signal("paid", undefined)).rejects.toMatchObject({
    code: "bad_request",
    message: expect.stringContaining("is undefined"),
  });
  expect(await job.steps()).toEqual([]);
  expect(await job.signal("seen", undefined)).toBe(true);
});

test("a worker without schemas refuses such values too", async () => {
  const queue = client().queue((await newQueue({ body: z.null() })).name);
  const job = queue.job(await queue.send(null, { output: true }));
  await queue.work(() => [Number.NaN, INVALID_DATE, undefined], QUIETLY);
  await expect(job.result()).rejects.toMatchObject({ name: "JobError", outcome: "succeeded" });
});
