/** How the dashboard reads references, queries and the records of finished jobs. */
import { afterEach, expect, mock, spyOn, test } from "bun:test";
import { join } from "node:path";
import { refPrefixOf } from "../../src/wire/jobs.ts";

const load = (path: string) => import(join(import.meta.dir, "../../public/app/queue", path));
const refs = await load("refs.js");
const { finishedFilterOf } = await load("search/query.js");
const { toFinishedJob } = await load("search/finished-record.js");
const { FinishedScan } = await load("search/finished-scan.js");

afterEach(() => mock.restore());

test("computes the same prefix of references as the server", () => {
  const names = ["a", "ab", "abc", "abcd", "orders", "/acme/größe/é", "日本語"];
  expect(names.map(refs.refPrefixOf)).toEqual(names.map(refPrefixOf));
});

test("an id with a date is not taken for a reference", () => {
  expect(refs.parseRef("inv-2030-01-31")).toBeNull();
});

test("each condition applies to the body of a finished job, and strings are left alone", () => {
  expect(finishedFilterOf('.a = "x and .b" and [0].c > .5')).toEqual({ where: '.body.a = "x and .b" and .body[0].c > .5' });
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
