import { describe, expect, spyOn, test } from "bun:test";
import { z } from "zod";
import { defineQueue, JobError, PicoJob, PicoQueue, QueueMessage, route, unchecked } from "../../../../src/client/index.ts";
import { deadErrors, QUIETLY, useSharedNode } from "./shared-node.ts";

const { client, newQueue } = useSharedNode();
const Mail = z.object({ to: z.email() });
const ADA = { to: "ada@example.com" };

const badRequest = (text: string) => ({ code: "bad_request", message: expect.stringContaining(text) });

function headersOf({ headers }: QueueMessage): Record<string, string | null> {
  return Object.fromEntries(headers.map(({ name, value }) => [name, value && new TextDecoder().decode(value)]));
}

describe("defineQueue", () => {
  test("returns real handles and messages, which have every untyped member", async () => {
    const queue = await newQueue({ body: Mail });
    expect(queue).toBeInstanceOf(PicoQueue);
    expect(queue.job(await queue.send(ADA))).toBeInstanceOf(PicoJob);
    const messages: unknown[] = [];
    await queue.work((message) => messages.push(message), QUIETLY);
    expect(messages).toEqual([expect.any(QueueMessage)]);
  });

  test.each([
    ["no schemas", undefined, "the third argument of defineQueue is undefined; pass an object such as { body: schema }"],
    ["a schema alone", Mail, "the third argument of defineQueue is one schema"],
    ["no body", { result: Mail }, "option body is undefined; pass a Standard Schema"],
    ["a shape in place of a schema", { body: { to: z.email() } }, "option body is an object"],
    ["unchecked without a call", { body: Mail, result: unchecked }, "option result is a function"],
    ["a misspelled member", { body: Mail, results: Mail }, 'defineQueue has no option "results"'],
    ["one schema for all signals", { body: Mail, signals: z.boolean() }, "option signals needs a schema for each name"],
    ["a signal without a schema", { body: Mail, signals: { body: true } }, "option signals.body is a boolean"],
  ])("rejects %s", (_case, schemas, text) => {
    expect(() => defineQueue(client(), "mail", schemas)).toThrow(text);
  });

  test("rejects a call without the client", () => {
    expect(() => defineQueue("mail", { body: Mail })).toThrow("the client is a string; call defineQueue(client, name, schemas)");
  });
});

describe("sending", () => {
  test("every way to send checks the body", async () => {
    const queue = await newQueue({ body: Mail });
    const wrong = { to: "nobody" };
    const text = `invalid body in queue ${queue.name}: to: Invalid email address`;
    await expect(queue.send(wrong)).rejects.toMatchObject({ code: "bad_request", message: text });
    await expect(queue.schedule("daily", wrong, { everyMs: 60_000 })).rejects.toMatchObject(badRequest(text));
    expect(() => queue.outboxStatement(wrong)).toThrow(text);
    expect(() => queue.outboxBatchStatement([{ value: ADA }, { value: wrong }])).toThrow("invalid body of job 1 in queue");
    expect(await Array.fromAsync(queue.schedules())).toEqual([]);
  });

  test("a date reaches the handler as a date if its schema converts it, and as a string if it is unchecked", async () => {
    const seen: unknown[] = [];
    for (const body of [z.coerce.date<Date>(), unchecked<Date>()]) {
      const queue = await newQueue({ body });
      await queue.send(new Date(0));
      await queue.work(({ data }) => seen.push(data), QUIETLY);
    }
    expect(seen).toEqual([new Date(0), "1970-01-01T00:00:00.000Z"]);
  });

  test("bytes are rejected, because no reader could parse them", async () => {
    for (const body of [unchecked(), z.any()]) {
      const queue = await newQueue({ body });
      await expect(queue.send(Buffer.from("text"))).rejects.toMatchObject(badRequest("is bytes, but a defined queue takes only JSON"));
    }
  });

  test("concurrent sends keep their order, and an invalid one fails alone", async () => {
    const queue = await newQueue({ body: z.number() });
    const sends = await Promise.allSettled([1, 2, "three", 4].map((value) => queue.send(value)));
    expect(sends.map(({ status }) => status)).toEqual(["fulfilled", "fulfilled", "rejected", "fulfilled"]);
    expect((await queue.receive({ max: 10 })).map((message) => message.json())).toEqual([1, 2, 4]);
  });

  test.each([
    [{}, undefined, false],
    [{}, true, true],
    [{ result: z.number() }, undefined, true],
    [{ progress: z.number() }, undefined, true],
    [{ result: z.number() }, false, false],
  ])("case %#: a schema for the result or the progress makes output the default", async (schemas, output, hasOutput) => {
    const queue = await newQueue({ body: Mail, ...schemas });
    await queue.send(ADA, { output });
    expect((await queue.receive())[0]?.hasOutput).toBe(hasOutput);
    const built = [
      queue.outboxStatement(ADA, { output }),
      queue.outboxBatchStatement([{ value: ADA, output }]),
      await queue.schedule("daily", ADA, { everyMs: 60_000, output }),
    ];
    expect(built.map((each) => JSON.stringify(each).includes("pico-output"))).toEqual([hasOutput, hasOutput, hasOutput]);
  });

  test("headers may be an object or a list", async () => {
    const queue = await newQueue({ body: Mail });
    await queue.send(ADA, { headers: { tenant: "acme", bytes: Uint8Array.of(65), empty: null, absent: undefined } });
    await queue.send(ADA, { headers: [{ name: "tenant", value: "listed" }] });
    expect((await queue.receive({ max: 2 })).map(headersOf)).toEqual([{ tenant: "acme", bytes: "A", empty: null }, { tenant: "listed" }]);
    const schedule = await queue.schedule("daily", ADA, { everyMs: 60_000, headers: { tenant: "acme" } });
    expect(schedule).toMatchObject({ headers: [{ name: "tenant", value: "acme" }] });
  });

  test("the other options reach the queue", async () => {
    const queue = await newQueue({ body: z.string(), result: z.null() });
    await queue.send("delayed", { delayMs: 3_600_000 });
    await queue.send("first", { id: "a", key: "k", headers: {} });
    await queue.send("repeated", { id: "a" });
    expect((await queue.receive({ max: 10 })).map((message) => [message.json(), message.id])).toEqual([["first", "a"]]);
  });

  test("a priority counts in a fair queue", async () => {
    const queue = await newQueue({ body: z.string(), result: z.number() }, { fair: true });
    await queue.send("ordinary");
    await queue.send("urgent", { priority: 5, headers: { tenant: "acme" } });
    const seen: string[] = [];
    await queue.work(({ data }) => seen.push(data), QUIETLY);
    expect(seen).toEqual(["urgent", "ordinary"]);
  });

  test("the error for a missing queue has a frame of the caller", async () => {
    const missing = defineQueue(client(), "missing", { body: Mail });
    const error = await missing.send(ADA).catch((reason) => reason);
    expect(error).toMatchObject({ code: "not_found", stack: expect.stringContaining("define-queue.test.ts") });
  });

  test("malformed options get the errors of the untyped methods", async () => {
    const queue = await newQueue({ body: Mail, result: z.number() });
    await expect(queue.send(ADA, 5000)).rejects.toThrow("the options of send are a number");
    await expect(queue.send(ADA, null)).rejects.toThrow("the options of send are null");
    await expect(queue.send(ADA, { delay: 1 })).rejects.toThrow('send has no option "delay"');
    await expect(queue.send(ADA, { headers: new Map([["a", "b"]]) })).rejects.toThrow("are an instance of Map");
    await expect(queue.send(ADA, { headers: { count: 1 } })).rejects.toThrow("is a number, but must be a string or bytes");
    expect(() => queue.outboxBatchStatement(ADA)).toThrow("the jobs are an object");
    expect(() => queue.outboxBatchStatement([ADA])).toThrow("job 0 has no value");
    expect(() => queue.outboxBatchStatement([null])).toThrow("job 0 has no value");
    await expect(queue.work({ concurrency: 1 })).rejects.toThrow("the handler is an object");
  });

  test("a misplaced signal is honoured, and is not checked as part of the value", async () => {
    const queue = await newQueue({ body: z.strictObject({}), result: z.number(), signals: { go: z.strictObject({}) } });
    const job = queue.job(await queue.send({}));
    const signal = AbortSignal.abort();
    const calls = [
      queue.send({}, signal),
      queue.send({ signal }),
      queue.schedule("daily", {}, { everyMs: 60_000 }, signal),
      job.result(signal),
      job.signal("go", { signal }),
    ];
    expect(await Promise.allSettled(calls)).toEqual(calls.map(() => ({ status: "rejected", reason: signal.reason })));
    await queue.work(() => 1, signal);
  });
});

describe("working", () => {
  test("an invalid body is retried without calling the handler, and a newer worker can run it", async () => {
    const older = await newQueue({ body: z.object({ to: z.string() }) }, { attemptsMax: 3 });
    const newer = defineQueue(client(), older.name, { body: z.object({ to: z.array(z.string()) }) });
    const job = newer.job(await newer.send({ to: ["ada"] }));
    const seen: unknown[] = [];
    await older.work(({ data }) => seen.push(data), QUIETLY);
    expect(await job.describe()).toMatchObject({ state: "dead", attempts: 3 });
    expect((await Array.fromAsync(older.deadLetters())).map((letter) => letter.json())).toEqual([{ to: ["ada"] }]);
    await job.retry();
    await newer.work(({ data }) => seen.push(data), QUIETLY);
    expect(seen).toEqual([{ to: ["ada"] }]);
  });

  test("the dead letter of a body that is not JSON says so, without a stack", async () => {
    const queue = await newQueue({ body: unchecked() });
    await client()
      .stream(`/${queue.name}`)
      .append(["plain text", { key: "tombstone" }]);
    await queue.work(() => {}, QUIETLY);
    const text = `invalid body in queue ${queue.name}: it is not JSON; send JSON, or run such jobs with client.queue(name).work`;
    expect(await deadErrors(queue)).toEqual([text, text]);
  });

  test("unknown members are stored, although the schema strips them", async () => {
    const queue = await newQueue({ body: Mail });
    await queue.send({ ...ADA, name: "Ada" });
    const seen: unknown[] = [];
    await queue.work((job) => seen.push(job.data, job.json()), QUIETLY);
    expect(seen).toEqual([ADA, { ...ADA, name: "Ada" }]);
  });
});

describe("results", () => {
  test("a wrong result fails its reader, and does not repeat the job", async () => {
    const queue = await newQueue({ body: Mail, result: z.number() }, { attemptsMax: 5 });
    const job = queue.job(await queue.send(ADA));
    await queue.work(() => "sent", QUIETLY);
    expect(await job.describe()).toMatchObject({ outcome: "succeeded", attempts: 1 });
    await expect(job.result()).rejects.toThrow(`invalid result in queue ${queue.name}: Invalid input: expected number, received string`);
  });

  test("a handler that returns nothing has the result null", async () => {
    const queue = await newQueue({ body: Mail, result: unchecked<void>() });
    const ref = await queue.send(ADA);
    await queue.work(() => {}, QUIETLY);
    expect(await queue.job(ref).result()).toBeNull();
    const stricter = defineQueue(client(), queue.name, { body: Mail, result: z.number() });
    await expect(stricter.job(ref).result()).rejects.toThrow("expected number, received null");
  });

  test("wrong reports are skipped with one warning, and an error of the callback is not", async () => {
    const queue = await newQueue({ body: Mail, progress: z.number() });
    const ref = await queue.send(ADA);
    await queue.work((job) => Promise.all([1, "two", "three", 4].map((report) => job.report(report))).then(() => "done"), QUIETLY);
    using warn = spyOn(console, "warn").mockImplementation(() => {});
    const reports: number[] = [];
    expect(await queue.job(ref).result({ onProgress: (report) => reports.push(report) })).toBe("done");
    expect(reports).toEqual([1, 4]);
    expect(warn.mock.calls).toEqual([[expect.stringContaining(`reports of job ${ref}: invalid progress in queue ${queue.name}`)]]);
    await expect(queue.job(ref).result({ onProgress: () => Promise.reject(new Error("mine")) })).rejects.toThrow("mine");
  });

  test("a cancelled job rejects with JobError", async () => {
    const queue = await newQueue({ body: Mail, result: z.number() });
    const job = queue.job(await queue.send(ADA));
    await job.cancel();
    await expect(job.result()).rejects.toBeInstanceOf(JobError);
  });
});

describe("route", () => {
  test("gives each queue's jobs to its own handler, in order of priority", async () => {
    const urgent = await newQueue({ body: Mail });
    const bulk = await newQueue({ body: z.number().transform(String) });
    await bulk.send(7);
    await urgent.send(ADA);
    const seen: string[] = [];
    const routes = [urgent.handler((job) => seen.push(job.data.to)), bulk.handler((job) => seen.push(job.data))];
    await client().work(...route(...routes), QUIETLY);
    expect(seen).toEqual([ADA.to, "7"]);
  });

  test("rejects no handler, two for one queue, and a queue in place of its handler", () => {
    const mail = defineQueue(client(), "mail", { body: Mail });
    const handler = mail.handler(() => {});
    expect(() => route()).toThrow("route has no handler");
    expect(() => route(handler, handler)).toThrow("route has two handlers for the queue mail");
    expect(() => route(handler, mail)).toThrow("argument 2 of route is an instance of PicoQueue");
  });
});
