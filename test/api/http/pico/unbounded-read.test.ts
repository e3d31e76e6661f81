import { expect, test } from "bun:test";
import { denseSpanOf, picoPartEncoder, recordsMaxOf } from "../../../../src/api/http/pico/unbounded-read.ts";
import { streamPages } from "../../../../src/api/http/server/streamed-pages.ts";
import { ResponseBudget } from "../../../../src/domain/memory/response-budget.ts";
import { WorkQueue } from "../../../../src/lib/async/work-queue.ts";
import { systemClock } from "../../../../src/lib/clock.ts";
import { withGaps } from "../../../engine/records/record-fixtures.ts";
import { eventually } from "../../../support/eventually.ts";
import { strictBudget } from "../../../support/response-budgets.ts";
import { FakeStream } from "../fake-streams.ts";

/** Opens a two-page response. Only the response holds a strong reference to the first page. */
function openResponse() {
  const service = new FakeStream("/a");
  service.push("first");
  service.push("second");
  const page = service.read({ name: "/a", from: 0, recordsMax: 0, bytesMax: 1 });
  const body = streamPages(
    { service, committed: service, work: new WorkQueue(systemClock) },
    { page, last: 2 },
    picoPartEncoder("json", denseSpanOf(page, 2)),
    new ResponseBudget({ pendingRequests: 1 }),
  );
  return { reader: body.getReader(), firstPage: new WeakRef(page) };
}

test("a response releases its first page once it is encoded, and is still complete", async () => {
  const { reader, firstPage } = openResponse();
  const texts = [new TextDecoder().decode((await reader.read()).value)];
  await eventually("the first page is garbage collected", async () => {
    Bun.gc(true);
    return firstPage.deref() === undefined;
  });
  for (let part = await reader.read(); !part.done; part = await reader.read()) texts.push(new TextDecoder().decode(part.value));
  expect(JSON.parse(texts.join("")).map(({ body }: { body: string }) => body)).toEqual(["first", "second"]);
});

test("a binary response ends at the largest record count that its header can hold", () => {
  const service = new FakeStream("/a");
  service.push("first");
  service.nextOffset = 2 ** 33;
  const page = service.read({ name: "/a", from: 0, recordsMax: 0, bytesMax: 1 });
  const lastOffsetOf = (recordsMax: number, format: string) => denseSpanOf(page, recordsMaxOf(recordsMax, format)).next;
  expect(lastOffsetOf(0, "binary")).toBe(2 ** 32 - 1);
  expect(lastOffsetOf(2 ** 32, "binary")).toBe(2 ** 32 - 1);
  expect(lastOffsetOf(7, "binary")).toBe(7);
  expect(lastOffsetOf(0, "json")).toBe(2 ** 33);
});

test("a response that has begun is not aborted when other responses exhaust the budget", async () => {
  const service = new FakeStream("/a");
  service.push("x".repeat(100_000), "y".repeat(100_000));
  service.push("z");
  const page = service.read({ name: "/a", from: 0, recordsMax: 0, bytesMax: 200_000 });
  const budget = strictBudget(100_000);
  budget.reserve(100_000);
  const sources = { service, committed: service, work: new WorkQueue(systemClock) };
  const body = streamPages(sources, { page, last: 3 }, picoPartEncoder("raw", denseSpanOf(page, 3)), budget);
  expect((await new Response(body).bytes()).length).toBe(200_001);
});

test("a response is aborted if records that it has announced are removed before they are sent", async () => {
  const service = new FakeStream("/a");
  service.push("first");
  service.push("second", "third");
  const page = service.read({ name: "/a", from: 0, recordsMax: 0, bytesMax: 1 });
  const encoder = picoPartEncoder("binary", denseSpanOf(page, 3));
  service.batches.push(...withGaps(service.batches.splice(1), (offset) => offset === 2));
  const sources = { service, committed: service, work: new WorkQueue(systemClock) };
  const reader = streamPages(sources, { page, last: 3 }, encoder, new ResponseBudget({ pendingRequests: 1 })).getReader();
  await reader.read();
  expect(await Promise.allSettled([reader.read()])).toMatchObject([{ status: "rejected" }]);
});
