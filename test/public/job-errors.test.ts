/** How the dashboard shortens, groups and splits the errors of jobs. */
import { expect, test } from "bun:test";
import { join } from "node:path";
import { z } from "zod";
import { z as z3 } from "zod/v3";
import { errorReport } from "../../src/client/queue/core/error-text.ts";
import { describeFinalFailure } from "../../src/client/queue/core/step-error.ts";
import { takenMessagesNote } from "../../src/wire/taken-messages.ts";

const load = (path: string) => import(join(import.meta.dir, "../../public/app/queue/errors", path));
const { summarizeError, takenMessagesNoteOf } = await load("summary.js");
const { splitStack } = await load("stack.js");
const { countLines, groupByError, hasPattern, patternOf } = await load("groups.js");

const PYDANTIC = `ValidationError: 2 validation errors for Order
email
  Field required [type=missing, input_value={'n': 'x'}, input_type=dict]
    For further information visit https://errors.pydantic.dev/2.9/v/missing
items.0
  Input should be a valid integer [type=int_parsing, input_value='x', input_type=str]
  at handle (/app/worker.py:9)`;
const USER_FRAME = '  File "/app/worker.py", line 9, in handle\n    json.loads(text)\n    ^^^^^^^^^^';
const LIBRARY_FRAME = '  File "/usr/lib/python3.11/json/decoder.py", line 355, in raw_decode\n    raise error';
const TRACEBACK = `Traceback (most recent call last):\n${USER_FRAME}\n${LIBRARY_FRAME}\nshop.Declined: no funds`;

test.each([
  ["no such mailbox\n    at send (/app/mail.ts:3:9)", "no such mailbox"],
  ["", ""],
  ["TimeoutError\n  at handle (/app/worker.py:9)", "TimeoutError"],
  ["\r\n  late start\r\nmore", "late start … more"],
  ["Failed query: insert\nparams: anna,7: duplicate key\n    at f (/a.js:1:1)", "Failed query: insert … duplicate key"],
  [
    `Failed query: insert into orders (${"column,".repeat(40)})\nparams: 7: duplicate key`,
    "Failed query: insert into orders … duplicate key",
  ],
  ["Failed query: insert\nparams: anna,7", "Failed query: insert"],
  ["duplicate key\nDETAIL:  Key (name)=(anna) already exists.", "duplicate key"],
  ["Command failed: x\nstarting\nno such file\n  ^\n    at f (/a.js:1:1) {\n  pid: 7\n}", "Command failed: x … no such file"],
  ["Invalid order:\n  at least one item is needed", "Invalid order: at least one item is needed"],
  [
    "PrismaError: \nInvalid `create()` invocation:\n\n\nUnique constraint failed",
    "PrismaError: Invalid `create()` invocation: Unique constraint failed",
  ],
  ['400 {\n  "error": {\n    "message": "no model \\"x\\""', '400: no model "x"'],
  ['failed: {\n  "code": 7\n}\n    at f (/app/a.js:1:1)', 'failed: { "code": 7 }'],
  [PYDANTIC, "ValidationError: 2 validation errors for Order: email: Field required; items.0: Input should be a valid integer"],
  [TRACEBACK, "shop.Declined: no funds"],
  [`${TRACEBACK}\n\nDuring handling, another occurred:\n\n${USER_FRAME}\nKeyError: 'to'`, "KeyError: 'to'"],
  [`Traceback (most recent call last):\n${USER_FRAME}`, 'File "/app/worker.py", line 9, in handle'],
  [`exit code 1: ${TRACEBACK.slice(50)}`, "exit code 1: shop.Declined: no funds"],
  ["exit code 1: /a.js:1\nthrow e\n^\n\nTypeError: boom\n    at f (/a.js:1:7)\n\nNode.js v22.1.0", "exit code 1: TypeError: boom"],
  ["exit code 7: starting\ncurl: (7) Failed to connect", "exit code 7: curl: (7) Failed to connect"],
])("summarizes an error: %#", (error, line) => {
  expect(summarizeError(error)).toBe(line);
  // A count of errors keeps only the summaries, which must fall into the same groups.
  expect(summarizeError(line)).toBe(line);
});

test("names the fields of zod's error, even if the worker has cut it off", () => {
  const many = z.object({ items: z.array(z.number("no number")) }).safeParse({ items: Array(20).fill("") });
  expect(summarizeError(errorReport(many.error).slice(0, 1000))).toBe(
    "ZodError: items.0: no number; items.1: no number; items.2: no number; …",
  );
  const older = z3.object({ to: z3.string().email(), name: z3.string() }).safeParse({ to: "x" });
  expect(summarizeError(errorReport(older.error))).toBe("ZodError: to: Invalid email; name: Required");
});

test.each([
  ["7", "-1,234.5"],
  ["tenant-1", "tenant-20"],
  ["order 404 with status 503 after 1 s", "order 500 with status 503 after 2 s"],
  ["Stripe API error 402 for order 404", "Stripe API error 402 for order 503"],
  ["a response 450 ms late", "a response 512 ms late"],
  ["error: 4711 is unknown", "error: 4712 is unknown"],
  ["an error 2030-01-31", "an error 2031-02-01"],
  ["zip code 10115", "zip code 80331"],
  ["user7 after 30s", "user81 after 5s"],
  ["0b9f6c1e-abcd-4a1b-beef-3f2a9c7d1e55", "11111111-2222-4333-8444-555555555555"],
  ["507f1f77bcf86cd799439011", "abcdefabcdef"],
  ["cus_NffrFeUfNV2Hib", "cus_QxTzLmKpRwYbVn"],
  ["V1StGXR8_Z5jdHi6B-myT", "01ARZ3NDEKTSV4RRFFQ69G5FAV"],
  ["anna@example.com", "b.o+b@mail.example.org"],
  ["abcdxy-0-1-1798677344700", "px551t-2-70-1798677344999"],
  ["10.0.0.1:25 at 2030-01-31T12:00:00.000Z", "192.168.1.20:25 at 2030-02-01T01:02:03.456Z"],
])("errors with %s and %s fall together", (left, right) => {
  expect(patternOf({ error: `failed for ${left}.` })).toBe(patternOf({ error: `failed for ${right}.` }));
});

test.each([
  ["S3Error", "EC2Error"],
  ["Request failed with status code 503", "Request failed with status code 404"],
  ['{"statusCode": 503}', '{"statusCode": 404}'],
  ["HTTP/1.1 503", "HTTP/1.1 404"],
  ["APIError: 503 no body", "APIError: 404 no body"],
  ["Stripe API error 402", "Stripe API error 503"],
  ["upload failed with 413", "upload failed with 502"],
  ["GET /orders: 404 Not Found", "GET /orders: 410 Not Found"],
  ["MySQL error 1062", "MySQL error 1213"],
  ["SMTP 421", "SMTP 550"],
  ["all recipients were rejected: 450 4.1.1 try again", "all recipients were rejected: 550 5.1.1 try again"],
  ["connect ECONNREFUSED 127.0.0.1:5432", "connect ECONNREFUSED 127.0.0.1:6379"],
  ["no connection to db, port 5432", "no connection to db, port 6379"],
  ["exit code 1", "exit code 137"],
  ["failed with P2002", "failed with P2025"],
  ["query failed (23505)", "query failed (40P01)"],
  ["ECONNREFUSED", "ECONNRESET"],
  ["no order-7", "no tenant-7"],
  ["KeyError: 'email'", "KeyError: 'name'"],
  ["getUserByIdOrFail is not a function", "parseXMLHttpResponse is not a function"],
  ["SMTP 550", "SMTP 550 mailbox full"],
])("the errors %j and %j stay apart", (left, right) => {
  expect(patternOf({ error: left })).not.toBe(patternOf({ error: right }));
});

test("steps that differ in a number stay apart", () => {
  expect(patternOf({ error: "bad", failedStep: "step1" })).not.toBe(patternOf({ error: "bad", failedStep: "step2" }));
});

test("the steps of a loop fall together", () => {
  expect(patternOf({ error: "bad", failedStep: "charge 7" })).toBe(patternOf({ error: "bad", failedStep: "charge 4711" }));
});

const lettersOf = (count: number, errorOf: (at: number) => string) =>
  Array.from({ length: count }, (_, deadAt) => ({ error: errorOf(deadAt), deadAt }));

test("a number that takes few values splits a group, and each pattern finds only its own letters", () => {
  const letters = lettersOf(30, (at) => `contact ${at}: got ${at < 20 ? 503 : 401}`);
  const groups = groupByError(letters);
  expect(groups).toMatchObject([
    { pattern: "contact #: got 401", count: 10 },
    { pattern: "contact #: got 503", count: 20 },
  ]);
  expect(groups.map(({ pattern }) => letters.filter((letter) => hasPattern(letter, pattern)).length)).toEqual([10, 20]);
  const others = ["contact 1: got 5031", "contact 1: got 50", "contact 1: got 503 twice"];
  expect(others.filter((error) => hasPattern({ error }, "contact #: got 503"))).toEqual([]);
});

test("a chosen group does not take in later letters with another number", () => {
  const [{ pattern }] = groupByError(lettersOf(5, (at) => `contact #${at}: got 503`));
  expect(["contact #9: got 503", "contact #9: got 401"].map((error) => hasPattern({ error }, pattern))).toEqual([true, false]);
});

test.each([
  ["ids that repeat", (at) => `no order ${at % 15}`],
  ["durations", (at) => `gave up after ${5000 + (at % 2)} ms`],
  ["times", (at) => `failed at 12:00:0${at % 2}`],
])("%s do not split a group", (_, errorOf) => {
  expect(groupByError(lettersOf(30, errorOf))).toHaveLength(1);
});

test("ids do not push a rare cause out of a short list of errors", () => {
  const letters = ["no order 1", "no order 2", "no order 3", "bank down"].map((error, deadAt) => ({ error, deadAt }));
  expect(countLines(letters, 2)).toEqual([
    { line: "no order 3, and similar", count: 3 },
    { line: "bank down", count: 1 },
  ]);
});

test.each([
  `Failed query: insert into users values ${"($1, $2), ".repeat(100)}\nparams: 7`,
  `Failed query: insert into users\nparams: ${"anna,".repeat(300)}`,
])("the cause after a long query is stored and shown (%#)", (message) => {
  const stored = errorReport(new Error(message, { cause: new Error("duplicate key") })).slice(0, 1000);
  expect(summarizeError(stored)).toMatch(/^Failed query: insert into users.{0,30} … duplicate key$/);
});

test("groups come latest first, and tell steps apart", () => {
  const letters = [{ error: "no order 1" }, { error: "" }, { error: "no order 2" }, { error: "no order 2", failedStep: "pay" }];
  expect(groupByError(letters.map((letter, deadAt) => ({ ...letter, deadAt })))).toMatchObject([
    { line: 'Step "pay" failed: no order 2', count: 1, isUniform: true },
    { line: "no order 2", count: 2, isUniform: false },
    { line: "No error was given", count: 1 },
  ]);
});

test.each([
  "    at parse (/app/node_modules/zod/v4/core/parse.js:12:14)",
  "    at async #run (C:\\app\\node_modules\\picomq\\dist\\client.js:5:1)",
  "    at process.processTicksAndRejections (node:internal/process/task_queues:105:5)",
  "    at processTicksAndRejections (native:7:39)",
  "    at async Promise.all (index 0)",
  "    at async run (/app/node_mod",
  "  at __init__ (/app/.venv/lib/python3.12/site-packages/pydantic/main.py:212)",
  LIBRARY_FRAME,
])("sets aside the frame %j", (frame) => {
  const own = `  at handle (/app/src/client/mail.ts:9:3)\n${USER_FRAME}`;
  expect(splitStack(`boom\n\n${frame}\n${own}`)).toEqual({ text: `boom\n\n${own}`, libraryFrames: [frame] });
});

test.each([1, 2])("the note on %d taken messages is shown apart from the error's cause", (count) => {
  const note = takenMessagesNote(count);
  const error = `refused\n${note}`;
  expect([summarizeError(error), takenMessagesNoteOf({ error })]).toEqual(["refused", note]);
});

test("the note on a final failure is not taken for the error's cause", () => {
  expect(summarizeError(errorReport(new Error("the carrier is down"), describeFinalFailure("ship")))).toBe("the carrier is down");
});
