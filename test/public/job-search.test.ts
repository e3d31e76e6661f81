/** How the dashboard reads references, queries and the records of finished jobs. */
import { afterEach, expect, mock, spyOn, test } from "bun:test";
import { join } from "node:path";
import { parseConditions } from "../../src/services/search/condition-parser.ts";
import { refPrefixOf } from "../../src/wire/jobs.ts";
import { eventually } from "../support/eventually.ts";

const load = (path: string) => import(join(import.meta.dir, "../../public/app/queue", path));
const refs = await load("refs.js");
const { finishedFilterOf, hintFor, listFilterOf, adviceWithoutMatches } = await load("search/query.js");
const { toFinishedJob } = await load("search/finished-record.js");
const { FinishedScan } = await load("search/finished-scan.js");
const { JobSearch } = await load("search/job-search.js");
const { ListScan } = await load("search/list-scan.js");
const { openSearchView } = await load("panel/search-view.js");
const { makeJobLookup } = await load("job/job-lookup.js");
const { locateJob } = await load("job/job-location.js");
const { noticeOf } = await load("job/job-notice.js");
const { describeSuccesses, selectForResend } = await load("panel/resend.js");
const { REMEMBERED_JOBS_MAX, sendOnce, wasResent } = await load("panel/resent-jobs.js");
const { ownIdOf, titleOf } = await load("job/job-facts.js");
const { isStillStored } = await load("still-stored.js");
const { canSendAgain, describeFateOfDead } = await load("sending.js");

afterEach(() => mock.restore());

test("computes the same prefix of references as the server", () => {
  const names = ["a", "ab", "abc", "abcd", "orders", "/acme/größe/é", "日本語"];
  expect(names.map(refs.refPrefixOf)).toEqual(names.map(refPrefixOf));
});

test("an id with a date is not taken for a reference", () => {
  expect(refs.parseRef("inv-2030-01-31")).toBeNull();
});

test("text in the form of another queue's reference is first tried as an id", async () => {
  const id = "shop-12-7-1798677346061";
  const [own, foreign] = ["orders", "emails"].map((name) => `${refPrefixOf(name)}-0-3-1798677346061`);
  let isLookupDown = false;
  spyOn(globalThis, "fetch").mockImplementation(async (path) => {
    const { pathname, searchParams } = new URL(path, "http://127.0.0.1");
    if (pathname.endsWith("/identity")) return Response.json({ scope: {} });
    if (!pathname.endsWith("/ref")) return Response.json({ items: ["orders", "emails"] });
    if (isLookupDown) return Response.json({ error: "unavailable", message: "the queue is reading ids" }, { status: 503 });
    return Response.json({ ref: searchParams.get("id") === id ? own : null });
  });
  expect(await locateJob("orders", id)).toEqual({ name: "orders", ref: own });
  expect(await locateJob("orders", foreign)).toEqual({ name: "emails", ref: foreign });
  await expect(locateJob("orders", "shop-12-8-1798677346061")).rejects.toThrow("No job has the id");
  isLookupDown = true;
  expect(await locateJob("orders", foreign)).toEqual({ name: "emails", ref: foreign });
  await expect(locateJob("orders", id)).rejects.toThrow("reading ids");
});

test("each condition applies to the body of a finished job, and strings are left alone", () => {
  expect(finishedFilterOf('.a = "x and .b" and [0].c > .5')).toEqual({ where: ['.body.a = "x and .b" and .body[0].c > .5'] });
});

test.each([
  ".a = 7 && .id = 5",
  ".a=7&&[0].b=5",
  ".a = 7 AND  .b = 5",
  '.a = 5" and .b = 7"',
  ".a ~ x and [y]",
  '.a in ("x and .b", 7) and .c = 1',
  '."x && .y" = "&&.z"',
])("finds the same conditions in %j as the server", (query) => {
  const onBody = parseConditions(query).map((condition) => ({ ...condition, steps: ["body", ...condition.steps] }));
  expect(finishedFilterOf(query).where.flatMap(parseConditions)).toEqual(onBody);
});

test("a finished job has its failed step, and tells whether it was sent with output", () => {
  const job = toFinishedJob({ seq: 0, body: '{"outcome":"dead","failedStep":"charge","output":true}' });
  expect(job).toMatchObject({ failedStep: "charge", hasOutput: true });
});

test.each([' {"b": 1.0,\n"1": 12345678901234567890, "body": [{}]}\n', '"a\\\\"', '"\\",\\"result\\":}"', "null"])(
  "keeps the body %j",
  (body) => {
    const job = toFinishedJob({ seq: 0, body: `{"outcome":"succeeded","body":${body},"result":1e400}` });
    expect(job).toMatchObject({ body, resultJson: "1e400" });
  },
);

/** A stream in which every record matches, and each ten share a timestamp. */
function serveFinishedJobs(count: number) {
  const stream = { start: 0, tail: count, sentCount: 0 };
  const recordAt = (seq: number) => ({ seq, timestamp: 1000 * (1 + Math.floor(seq / 10)), body: `{"outcome":"purged","body":${seq}}` });
  const offsetAt = (time: string) => Math.min(stream.tail, Math.max(stream.start, 10 * (Math.ceil(Date.parse(time) / 1000) - 1)));
  const respond = (path: string): unknown => {
    if (path === "/admin/identity") return { scope: {} };
    const { last, since = "", until, cursor, count = 1000 } = Object.fromEntries(new URLSearchParams(path.split("?")[1]));
    if (last !== undefined) return [recordAt(Math.max(stream.start, stream.tail - Number(last)))];
    const start = offsetAt(since);
    const end = until === undefined ? stream.tail : offsetAt(until);
    const from = Number(cursor ?? start);
    const to = Math.min(end, from + Number(count));
    const records = Array.from({ length: to - from }, (_, at) => recordAt(from + at));
    stream.sentCount += records.length;
    return { records, searched: to - start, total: end - start, next: to < end ? String(to) : null };
  };
  spyOn(globalThis, "fetch").mockImplementation((async (path) => Response.json(respond(String(path)))) as typeof fetch);
  return stream;
}

test("the latest finished jobs need only the end of a long stream", async () => {
  const stream = serveFinishedJobs(1_000_000);
  const [latest] = await new FinishedScan({ stream: "/ends", queue: "orders", filter: {} }).next();
  expect(latest.body).toBe("999999");
  expect(stream.sentCount).toBeLessThan(50);
});

test("finished jobs come once each, latest first, while the stream grows and is trimmed", async () => {
  const stream = serveFinishedJobs(6000);
  const scan = new FinishedScan({ stream: "/ends", queue: "orders", filter: {} });
  const bodies: number[] = [];
  while (!scan.isDone) {
    for (const { body } of await scan.next()) bodies.push(Number(body));
    stream.tail += 500;
    stream.start = 3000;
  }
  expect(bodies).toEqual(Array.from({ length: 3000 }, (_, at) => 5999 - at));
});

test.each([
  { early: "succeeded", reachesTail: false },
  { early: "dead", reachesTail: true },
])("the page of an old job searches beyond its time only if it must: %j", async ({ early, reachesTail }) => {
  const ref = `${refPrefixOf("orders")}-0-0-${Date.UTC(2020, 0)}`;
  let hasReachedTail = false;
  const respond = (path: string): unknown => {
    if (path === "/admin/identity") return { scope: {} };
    if (path.endsWith(`/messages/${ref}`)) return { ref, state: "done" };
    hasReachedTail ||= !path.includes("until=");
    const body = JSON.stringify({ ref, outcome: hasReachedTail ? "succeeded" : early });
    return { records: [{ seq: 0, body }], searched: 1, total: 1, next: null };
  };
  spyOn(globalThis, "fetch").mockImplementation((async (path) => Response.json(respond(String(path)))) as typeof fetch);
  const lookup = makeJobLookup({ name: "orders", ref, stream: "/ends", render: () => {}, signal: new AbortController().signal });
  lookup.poll();
  await eventually("the record is found", () => lookup.content().job?.outcome === "succeeded");
  expect(hasReachedTail).toBe(reachesTail);
});

test("a resend says how many of its jobs had succeeded", () => {
  const describe = (...outcomes: string[]) => describeSuccesses(outcomes.map((outcome) => ({ outcome })));
  expect(describe("succeeded", "purged", "succeeded")).toStartWith("This includes 2 jobs that had succeeded");
  expect(describe("purged", "cancelled")).toBeNull();
});

test("a resend remembers only the latest jobs", async () => {
  for (let at = 0; at <= REMEMBERED_JOBS_MAX; at++) await sendOnce({ ref: `sent-${at}` }, "id", () => ({}));
  expect([0, 1, REMEMBERED_JOBS_MAX].map((at) => wasResent({ ref: `sent-${at}` }))).toEqual([false, true, true]);
});

test("a job whose id was taken counts as resent only if an earlier request may have taken it", async () => {
  const jobs = [{ ref: "refused" }, { ref: "in-doubt" }];
  await expect(sendOnce(jobs[1], "id", () => Promise.reject(new Error("no response")))).rejects.toThrow("no response");
  for (const job of jobs) await sendOnce(job, "id", () => ({ isIdTaken: true }));
  expect(jobs.map(wasResent)).toEqual([false, true]);
});

test("a job that only its page still has is not sent again after an erasure that may have reached it", async () => {
  spyOn(globalThis, "fetch").mockImplementation(async (path) =>
    Response.json(String(path).includes("/_sys/erased/") ? { appliedId: 0, latest: { startedAtMs: 2000 } } : { source: "/orders" }),
  );
  const jobs = [
    { key: "anna", timestamp: 1000 },
    { key: "anna", timestamp: 3000 },
    { key: null, timestamp: 1000 },
  ];
  expect(await Promise.all(jobs.map((job) => isStillStored("orders", job)))).toEqual([false, true, true]);
});

test("a resend takes one of the SQS messages that share a group and a deduplication id", () => {
  const headers = [{ name: "sqs:deduplication-id", value: "order-7" }];
  const jobs = ["anna", "anna", "ben"].map((key, at) => ({ state: "done", outcome: "purged", body: "", id: `id-${at}`, key, headers }));
  expect(selectForResend(jobs)).toEqual([jobs[0], jobs[2]]);
});

test.each([
  [{ state: "dead" }, "redrive that instead"],
  [{ state: "delayed" }, "is now delayed"],
  [{ state: "done", outcome: "succeeded" }, "has succeeded"],
  [{ state: "done", movedTo: "q-0-1-1" }, "redriven as q-0-1-1"],
  [{ state: "done", outcome: "cancelled", replacedBy: "q-0-1-1" }, "A rerun has replaced this job with q-0-1-1"],
  [{ state: "done" }, "replaced by a rerun"],
  [null, "could not be looked up"],
])("before a dead job is sent again, the dialog says what has become of it: %j", async (job, text) => {
  spyOn(globalThis, "fetch").mockResolvedValue(Response.json(job ?? {}, { status: job === null ? 403 : 200 }));
  expect(await describeFateOfDead("orders", "q-0-0-1")).toContain(text);
});

test("the page of a dead job that a redrive has moved shows how its copy ended", async () => {
  const [ref, copy] = [0, 1].map((offset) => `${refPrefixOf("orders")}-0-${offset}-${Date.UTC(2020, 0)}`);
  const respond = (path: string): unknown => {
    if (path === "/admin/identity") return { scope: {} };
    if (path.endsWith(`/messages/${ref}`)) return { ref, state: "done" };
    const ending = path.includes(".firstRef") ? { ref: copy, firstRef: ref, outcome: "succeeded" } : { ref, outcome: "dead" };
    return { records: [{ seq: 0, timestamp: Date.UTC(2020, 0), body: JSON.stringify(ending) }], searched: 1, total: 1, next: null };
  };
  spyOn(globalThis, "fetch").mockImplementation((async (path) => Response.json(respond(String(path)))) as typeof fetch);
  const lookup = makeJobLookup({ name: "orders", ref, stream: "/ends", render: () => {}, signal: new AbortController().signal });
  lookup.poll();
  await eventually("the copy is found", () => lookup.content().job?.ref === copy);
  expect(lookup.content().job).toMatchObject({ outcome: "succeeded" });
});

test.each([
  [{ state: "ready" }, /is paused/],
  [{ state: "done", outcome: "succeeded" }, /^$/],
  [{ state: "done", outcome: "dead" }, /letter is gone/],
  [{ state: "done", outcome: "dead", movedTo: "q-0-1-1" }, /another reference/],
  [{ state: "done", outcome: "dead", absence: "in doubt" }, /cannot tell/],
  [{ state: "done", outcome: "succeeded", absence: "not found" }, /its last record/],
])("in a paused queue, the page of the job %j has a notice that matches %p", (job, notice) => {
  expect(noticeOf(job, { paused: true })).toMatch(notice);
});

test.each([{ state: "ready" }, { state: "done", outcome: "succeeded" }])("the page of the job %j says that its queue is stalled", (job) => {
  expect(noticeOf(job, { stalled: "its source is missing" })).toBe("The queue is stalled: its source is missing.");
});

test.each([
  [{ key: "acme" }, 1, /key is paused until/],
  [{ key: "globex" }, 1, /^$/],
  [{ key: "globex" }, 200, /may be among the paused keys/],
  [{ key_b64: "/w==" }, 1, /may be among the paused keys/],
  [{ key: null }, 200, /^$/],
])("the page of a ready job with %j, in a queue with %d paused keys, has a notice that matches %p", (job, pausedKeyCount, notice) => {
  const queue = { blocked: 1, pausedKeyCount, pausedKeys: [{ key: "acme", untilMs: 2000 }] };
  expect(noticeOf({ state: "ready", ...job }, queue, 1000)).toMatch(notice);
});

test("finished jobs at the same offset of different partitions have different names", () => {
  const titles = [0, 1, 2].map((partition) => titleOf({ state: "done", ref: `q-${partition}-0-${Date.UTC(2020, 0)}` }));
  expect(titles).toEqual(["Job #0", "Job #1:0", "Job #2:0"]);
});

test.each([
  { sent: {}, end: { outcome: "succeeded" }, isOffered: true },
  { sent: { payload: { size: 9 } }, end: { outcome: "succeeded" }, isOffered: false },
  { sent: {}, end: { movedTo: "q-0-1-1" }, isOffered: false },
  { sent: {}, end: { duplicateOf: "q-0-1-1" }, isOffered: false },
])("a job that ends on its page can be sent again only with its own body, and if no other job does its work: %j", async (example) => {
  const ref = `${refPrefixOf("orders")}-0-0-${Date.UTC(2020, 0)}`;
  const lookup = makeJobLookup({ name: "orders", ref, stream: null, render: () => {}, signal: new AbortController().signal });
  for (const job of [
    { ref, state: "ready", body: "{}", ...example.sent },
    { ref, state: "done", ...example.end },
  ]) {
    spyOn(globalThis, "fetch").mockResolvedValue(Response.json(job));
    lookup.poll();
    await eventually(`the job is ${job.state}`, () => lookup.content().job?.state === job.state);
  }
  expect(canSendAgain(lookup.content().job)).toBe(example.isOffered);
});

test("an outcome selects finished jobs, alone or before another search", () => {
  const outcome = '.outcome = "cancelled"';
  expect(finishedFilterOf("outcome:cancelled")).toMatchObject({ where: [outcome] });
  expect(finishedFilterOf("outcome:Cancelled key:anna")).toEqual({ key: "anna", where: [outcome] });
  expect(finishedFilterOf("outcome: cancelled .shop = 7")).toEqual({ where: [outcome, ".body.shop = 7"] });
});

test.each([
  ["cancelled", /use outcome:cancelled/],
  [".outcome = dead", /use outcome:dead/],
  ["outcome:dead", /Finished tab/],
  ["outcome:failed", /succeeded, dead/],
  ["key:c3 .i = 3", /the key "c3" and .i = 3/],
  ["key:a key:b", /only one key/],
  ["key:Anna Smith", /the key "Anna" and the text "Smith"/],
  ['key:"Anna Smith"', /^$/],
  ['.shop = 7 and .note = "a key:b"', /^$/],
])("the hint for the search %j matches %p", (query, hint) => {
  expect(hintFor(query)).toMatch(hint);
});

test.each([
  ["ID:Order-3 Key:Anna", { id: "Order-3", key: "Anna" }],
  ["key:tenant-1 SMTP", { key: "tenant-1", text: "SMTP" }],
  ["mailbox  full id:a:b parent:p", { id: "a:b", header: "pico-parent=p", text: "mailbox  full" }],
  ['key:"Anna Smith" .city = New York', { key: "Anna Smith", where: [".city = New York"] }],
  ["SMTP .shop = 7 and .paid = true key:a .n > 1", { key: "a", where: [".shop = 7 and .paid = true", ".n > 1"], text: "SMTP" }],
  [".shop = 7 timed out", { where: [".shop = 7"], text: "timed out" }],
  ['.note = "a = 7 key:b" SMTP', { where: ['.note = "a = 7 key:b"'], text: "SMTP" }],
  ['SMTP .id in (a, "b) c") timed out', { where: ['.id in (a, "b) c")'], text: "SMTP timed out" }],
  [".shop = 7 or 8", { where: [".shop = 7 or 8"] }],
  [".name = id:7", { where: [".name = id:7"] }],
  ["unknown id: 7 in monkey:a", { text: "unknown id: 7 in monkey:a" }],
  ['"no key:a"', { text: "no key:a" }],
  ['"shop":7', { text: '"shop":7' }],
  ['""', { text: '""' }],
  ["refund outcome:dead", { text: "refund" }],
  ["outcome:cancelled key:a", null],
  ["key:a key:b", null],
  ['key:"" SMTP', null],
])("the search %j selects dead letters by %j", (query, filter) => {
  expect(listFilterOf(query, "dead")).toEqual(filter);
});

test("an outcome selects no job that has yet to end", () => {
  expect(listFilterOf("outcome:dead key:a", "ready")).toBeNull();
});

test.each([
  ["key:Anna Smith", { key: "Anna Smith" }],
  ["id:abc-0-1-1798677346061 bill 0", { id: "abc-0-1-1798677346061 bill 0" }],
  ['no "user" id:42', { text: 'no "user" id:42' }],
])("if %j finds nothing, the advice has a search for %j", (query, filter) => {
  expect(listFilterOf(adviceWithoutMatches(query).split("search for ")[1], "dead")).toEqual(filter);
});

test.each(["key: anna", "mailbox full", 'key:"Anna Smith" SMTP', "outcome:dead SMTP"])("the search %j needs no more quotes", (query) => {
  expect(adviceWithoutMatches(query)).toBe("");
});

test("a partial search of dead letters shows the newest first, and redrives the oldest first", async () => {
  const shown = ["fourth", "third"];
  spyOn(globalThis, "fetch").mockImplementation((async (path) => {
    const page = String(path).includes("order=newest") ? { messages: shown, order: "newest" } : { messages: ["first", "second"] };
    return Response.json({ ...page, filtered: true, next: "more" });
  }) as typeof fetch);
  const search = new JobSearch(new ListScan({ queue: "orders", state: "dead", filter: { text: "SMTP" }, total: 4 }), () => {});
  await search.run({ steps: 1 });
  const view = openSearchView({ search, isFiltered: true, signal: new AbortController().signal });
  expect(view.content()).toMatchObject({ jobs: shown, matches: shown.toReversed() });
});

test.each([
  ["ZodError: to: Invalid email address; …", "Invalid email address"],
  ["Failed query: insert … duplicate key", "duplicate key"],
])("a search for the summary %j suggests a part that the error has", (query, part) => {
  expect(adviceWithoutMatches(query)).toEndWith(`such as: ${part}`);
});

test("a job keeps an id that only resembles that of a schedule's job", () => {
  const id = "run-4711-main:linux";
  const headers = [{ name: "pico-message-id", value: id }];
  const ofSchedule = [...headers, { name: "pico-schedule", value: "linux" }];
  expect([titleOf({ seq: 3, headers }), titleOf({ seq: 3, headers: ofSchedule })]).toEqual([`Job ${id}`, "Job linux #3"]);
  expect(ownIdOf({ state: "done", id, headers: [] })).toBe(id);
});

test("a job's title has an id that only resembles that of a copy", () => {
  const headers = [{ name: "pico-message-id", value: "moved-2027-01-09" }];
  const ofMove = [{ name: "pico-first-message-id", value: "order-1" }];
  expect([titleOf({ headers }), titleOf({ headers: [...headers, ...ofMove] })]).toEqual(["Job moved-2027-01-09", "Job order-1"]);
});
