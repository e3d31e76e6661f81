/** Compiles programs against the packed declarations, with both compilers, and reads the errors as an editor would show them. */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { cpSync, mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { copyClientBuild } from "../../../support/built-client.ts";
import { makeTemporaryFolder, type TemporaryFolder } from "../../../support/temporary-folder.ts";

setDefaultTimeout(300_000);

const ROOT = join(import.meta.dir, "../../../..");
/** The names of the libraries' own types. An error that has them is many lines long, and does not show the data. */
const LIBRARY_TYPES = /Zod[A-Z]|[a-z]Schema<|\bType</;
const ERROR_CHARACTERS_MAX = 400;

const QUEUES = `
import { type } from "arktype";
import { defineQueue, PicoClient, unchecked } from "picomq/client";
import * as v from "valibot";
import { z } from "zod";

export const client = new PicoClient({ url: "http://127.0.0.1:4437" });
export const invoices = defineQueue(client, "invoices", {
  body: z.object({ order: z.number() }),
  result: unchecked<{ url: string; at: Date }>(),
  progress: z.number(),
});
export const orderSchemas = {
  body: v.object({ id: v.pipe(v.string(), v.transform(Number)) }),
  result: v.picklist(["shipped", "refunded"]),
  signals: { approval: z.boolean(), "paid:card": z.string().transform(Number) },
};
export const orders = defineQueue(client, "orders", orderSchemas);
export const mail = defineQueue(client, "mail", { body: type({ to: "string.email" }) });
export const order = orders.job("");
`;

const IMPORTS = `
import { defineQueue, route, unchecked } from "picomq/client";
import type { JobOf, MessageOf, PicoJob, PicoQueue, QueueMessage, QueueSchemas } from "picomq/client";
import type { SendOptions, TypedBatchHandler, TypedHandler, TypedJob, TypedMessage, TypedQueue, TypedSendOptions } from "picomq/client";
import { z } from "zod";
import { client, invoices, mail, order, orders, orderSchemas } from "./queues.js";
`;

const VALID = `
type IsSame<Left, Right> = (<T>() => T extends Left ? 1 : 2) extends <T>() => T extends Right ? 1 : 2 ? true : false;
declare function typeOf<Actual>(value: Actual): { is<Expected>(isSame: IsSame<Actual, Expected>): void };
type Missing<Untyped, Typed> = Exclude<keyof Untyped, keyof Typed>;
declare const missing:
  | Missing<PicoQueue, typeof mail> | Missing<PicoJob, TypedJob> | Missing<QueueMessage, TypedMessage> | Missing<SendOptions, TypedSendOptions>;
typeOf(missing).is<never>(true);

await orders.send({ id: "7" }, { headers: { tenant: "acme" }, delayMs: 1, priority: 1 });
await orders.work(async (job) => {
  typeOf(job.data).is<{ id: number }>(true);
  typeOf(job.json()).is<unknown>(true);
  typeOf(await job.next("message", 1)).is<{ id: number } | undefined>(true);
  typeOf(await job.waitFor(\`approval:\${job.attempt}\`, 1)).is<boolean | undefined>(true);
  typeOf(await job.waitFor("paid:card", 1)).is<number | undefined>(true);
  typeOf(await job.call("bill", invoices, { order: 1 }, { headers: job.headers })).is<{ url: string; at: string }>(true);
  typeOf(await job.callEach("mail", mail, [{ value: { to: "" } }])).is<PromiseSettledResult<unknown>[]>(true);
  return job.data.id > 0 ? "shipped" : "refunded";
});
await order.signal("paid:card", "12");
typeOf(await order.result()).is<"shipped" | "refunded">(true);
await invoices.job("").result({ onProgress: (report) => typeOf(report).is<number>(true) });
for await (const letter of mail.deadLetters()) typeOf(letter.json()).is<unknown>(true);
for (const message of await mail.receive()) typeOf(message.json()).is<unknown>(true);
for (const queue of [invoices, orders, mail]) await queue.create();
await client.work(...route(mail.handler(() => {}), orders.handler(() => "shipped")), { concurrency: 8 });
await client.queue("untyped").work((message) => message.call("mail", mail, { to: "" }));

const silent = defineQueue(client, "silent", { body: z.object({ at: z.coerce.date<Date>() }), result: unchecked<void>() });
await silent.work(async (job) => typeOf(job.data.at).is<Date>(true));
typeOf(await silent.job("").result()).is<null>(true);

const gated = defineQueue(client, "gated", { body: z.null(), signals: { go: z.void(), note: z.string().optional() } });
await gated.job("").signal("go", undefined);
await gated.job("").signal("go");
await order.signal("approval");
await gated.work(async (job) => {
  typeOf(await job.waitFor("go", 1)).is<true | null | undefined>(true);
  typeOf(await job.waitFor("note", 1)).is<string | true | null | undefined>(true);
});

type Json = null | string | Json[] | { [name: string]: Json };
type Tree = Date | readonly Tree[];
const nested = defineQueue(client, "nested", { body: unchecked<{ json: Json; tree: Tree; days: Date[]; pair: readonly [Date, number] }>() });
await nested.work(async (job) => {
  const { data } = job;
  const json: Json = data.json;
  const stored: Json = await job.step("json", () => json);
  if (typeof data.tree !== "string") typeOf(data.tree.length).is<number>(true);
  typeOf(data.days).is<string[]>(true);
  typeOf(data.pair).is<readonly [string, number]>(true);
});

await invoices.workBatch(async (jobs, batch) => {
  for (const job of jobs) {
    typeOf(job.data).is<{ order: number }>(true);
    await job.report(50);
    if (job.data.order < 0) batch.fail(job, new Error("negative"));
    else batch.succeed(job, { url: "", at: new Date() });
  }
}, { size: 10, waitMs: 5, concurrency: 2 });
await mail.workBatch((jobs, batch) => jobs.map((job) => batch.succeed(job)));
await mail.workBatch((jobs) => Promise.resolve(jobs.map((job) => job.data.to)));
await silent.workBatch((jobs, batch) => jobs.map((job) => batch.succeed(job)));
await client.queue<{ to: string }>("untyped").workBatch((jobs, batch) => {
  typeOf(jobs[0].json()).is<{ to: string }>(true);
  typeOf(batch.signal).is<AbortSignal>(true);
  batch.succeed(jobs[0]);
});
const ofBatches: TypedBatchHandler<typeof orders> = (jobs, batch) => batch.succeed(jobs[0], "shipped");
await orders.workBatch(ofBatches);

const ofQueue: TypedHandler<typeof orders> = (job: MessageOf<typeof orders>) => "shipped";
const ofSchemas: TypedHandler<typeof orderSchemas> = (job: MessageOf<typeof orderSchemas>) => "shipped";
const ofPlainTypes = (job: TypedMessage<{ id: number }, unknown, { approval: boolean }>) => "shipped" as const;
for (const handler of [ofQueue, ofSchemas, ofPlainTypes]) await orders.work(handler);
const exactJob: JobOf<typeof orders> = order;
const anyJobs: TypedJob[] = [order, invoices.job("")];
const named: TypedQueue<typeof orderSchemas> = orders;
function define<S extends QueueSchemas>(schemas: S): TypedQueue<S> {
  return defineQueue(client, "generic", schemas);
}
`;

/** Each mistake is a program, with a part of the one error that it must get. */
const MISTAKES: Record<string, readonly [program: string, error: string]> = {
  "a member of the wrong type": ['invoices.send({ order: "1" })', "'string' is not assignable to type 'number'"],
  "a misspelled member": ["invoices.send({ oder: 1 })", "Did you mean to write 'order'?"],
  "a missing member": ["mail.send({})", "'to' is missing"],
  "the output in place of the input": ["orders.send({ id: 7 })", "'number' is not assignable to type 'string'"],
  "bytes as a body": ["mail.send(new Uint8Array())", "'to' is missing"],
  "a wrong body in a schedule": ['mail.schedule("daily", { to: 1 })', "'number' is not assignable to type 'string'"],
  "a wrong body in the outbox": ["mail.outboxStatement({ to: 1 })", "'number' is not assignable to type 'string'"],
  "a wrong body in a batch": ["mail.outboxBatchStatement([{ value: { to: 1 } }])", "'number' is not assignable to type 'string'"],
  "a misspelled option": ["invoices.send({ order: 1 }, { delay: 5 })", "Did you mean to write 'delayMs'?"],
  "a number as a header": ["invoices.send({ order: 1 }, { headers: { count: 1 } })", "'number' is not assignable"],
  "a misspelled member of the data": ["mail.work((job) => job.data.too)", "does not exist on type '{ to: string; }'"],
  "a misspelled member of the job": ["mail.work((job) => job.dat)", "Did you mean 'data'?"],
  "a wrong result": ["invoices.work(async () => ({ url: 1, at: new Date() }))", "'number' is not assignable to type 'string'"],
  "a forgotten result": ["orders.work(async (job) => {})", "'void' is not assignable"],
  "another queue's handler": ["mail.work((job: MessageOf<typeof invoices>) => {})", "'order' is missing in type '{ to: string; }'"],
  "a wrong report": ['(job: MessageOf<typeof invoices>) => job.report("half")', "'string' is not assignable to parameter of type 'number'"],
  "a wrong result in a batch": ['orders.workBatch(([job], batch) => batch.succeed(job, "lost"))', `'"lost"' is not assignable`],
  "a forgotten result in a batch": ["orders.workBatch(([job], batch) => batch.succeed(job))", "Expected 2 arguments"],
  "results that a batch returns": ['orders.workBatch(async (jobs) => jobs.map(() => "shipped"))', "call batch.succeed(job, result)"],
  "a step in a batch": ['mail.workBatch(([job]) => job.step("send", () => 1))', "'step' does not exist"],
  "an index in place of a job": ['mail.workBatch((jobs, batch) => batch.fail(0, "declined"))', "TypedBatchMessage<{ to: string; }"],
  "a wrong member of a result": ['(await invoices.job("").result()).link', "does not exist on type '{ url: string; at: string; }'"],
  "a signal that needs a value": ['order.signal("paid:card")', "not assignable"],
  "a misspelled signal": ['order.signal("aproval", true)', '"approval" | "paid:card"'],
  "a wrong signal": ['order.signal("approval:2", "yes")', "'string' is not assignable to parameter of type 'boolean'"],
  "a wrong body of a rerun": ['invoices.job("").rerun({ value: { order: "1" } })', "'string' is not assignable to type 'number'"],
  "a wait without signals": ['mail.work((job) => job.waitFor("go", 1))', "a name from signals, but this queue has none"],
  "a wrong child": ['mail.work((job) => job.call("bill", invoices, { order: "1" }))', "'string' is not assignable to type 'number'"],
  "a child outside value": ['mail.work((job) => job.callEach("bill", invoices, [{ order: 1 }]))', "TypedChildJob<{ order: number; }>"],
  "a call of an untyped queue": ['mail.work((job) => job.call("bill", client.queue("bills"), 1))', "TypedQueue"],
  "a misspelled schema": ['defineQueue(client, "a", { body: z.string(), results: z.string() })', "Did you mean to write 'result'?"],
  "no body": ['defineQueue(client, "a", { result: unchecked() })', "'body' is missing"],
  "unchecked without a call": ['defineQueue(client, "a", { body: unchecked<string> })', "'() => Schema<string, string>'"],
};

const fileOf = (mistake: string): string => `${mistake.replaceAll(/\W+/g, "-")}.ts`;

let folder: TemporaryFolder;

beforeAll(async () => {
  folder = await makeTemporaryFolder();
  const home = join(folder.path, "node_modules/picomq");
  mkdirSync(home, { recursive: true });
  cpSync(join(ROOT, "package.json"), join(home, "package.json"));
  copyClientBuild(join(home, "dist"));
  await Bun.$`node scripts/build-client.mjs ${join(home, "dist")}`.cwd(ROOT).quiet();
  for (const name of ["zod", "valibot", "arktype"]) cpSync(join(ROOT, "node_modules", name), join(home, "..", name), { recursive: true });

  const files: Record<string, string> = { "queues.ts": QUEUES, "valid.ts": IMPORTS + VALID };
  for (const [mistake, [program]] of Object.entries(MISTAKES)) files[fileOf(mistake)] = IMPORTS + program;
  for (const [name, text] of Object.entries(files)) writeFileSync(join(folder.path, name), text);
  // With `declaration`, a module that exports a queue or a job compiles only if the package exports their types.
  const output = { declaration: true, emitDeclarationOnly: true, outDir: "out" };
  const compilerOptions = { strict: true, target: "esnext", module: "nodenext", types: [], skipLibCheck: true, ...output };
  writeFileSync(join(folder.path, "tsconfig.json"), JSON.stringify({ compilerOptions, files: Object.keys(files) }));
  writeFileSync(join(folder.path, "package.json"), '{"type":"module"}');
});

afterAll(() => folder[Symbol.asyncDispose]());

describe.each(["typescript", "typescript-native"])("with %s", (compiler) => {
  let errors: string[];

  beforeAll(async () => {
    const tsc = join(ROOT, "node_modules", compiler, "bin/tsc");
    const output = await Bun.$`node ${tsc} -p . --pretty false`.cwd(folder.path).nothrow().text();
    errors = output.split(/\n(?! )/).filter((error) => error !== "");
  });

  test("correct programs compile, with the exact types", () => {
    const mistakeFiles = Object.keys(MISTAKES).map(fileOf);
    expect(errors.filter((error) => !mistakeFiles.some((file) => error.startsWith(`${file}(`)))).toEqual([]);
  });

  test.each(Object.entries(MISTAKES))("%s gets one short error in terms of the data", (mistake, [, expected]) => {
    const own = errors.filter((error) => error.startsWith(`${fileOf(mistake)}(`));
    expect(own).toEqual([expect.stringContaining(expected)]);
    expect(own[0]).not.toMatch(LIBRARY_TYPES);
    expect(own[0]?.split("\n")[0]?.length).toBeLessThan(ERROR_CHARACTERS_MAX);
  });
});
