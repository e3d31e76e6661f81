import { expect, test } from "bun:test";
import { lastOffsetOf, picoPartEncoder } from "../../../../src/api/http/pico/unbounded-read.ts";
import { streamPages } from "../../../../src/api/http/server/streamed-pages.ts";
import { WorkQueue } from "../../../../src/lib/async/work-queue.ts";
import { systemClock } from "../../../../src/lib/clock.ts";
import { ResponseBudget } from "../../../../src/lib/response-budget.ts";
import { eventually } from "../../../e2e/cluster/eventually.ts";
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
    picoPartEncoder("json", 0, 2),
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
  expect(lastOffsetOf(page, 0, "binary")).toBe(2 ** 32 - 1);
  expect(lastOffsetOf(page, 2 ** 32, "binary")).toBe(2 ** 32 - 1);
  expect(lastOffsetOf(page, 7, "binary")).toBe(7);
  expect(lastOffsetOf(page, 0, "json")).toBe(2 ** 33);
});

test("a response that has begun is not aborted when other responses exhaust the budget", async () => {
  const service = new FakeStream("/a");
  service.push("x".repeat(100_000), "y".repeat(100_000));
  service.push("z");
  const page = service.read({ name: "/a", from: 0, recordsMax: 0, bytesMax: 200_000 });
  const budget = new ResponseBudget({ pendingRequests: 100_000 }, 100_000);
  budget.reserve(100_000);
  const sources = { service, committed: service, work: new WorkQueue(systemClock) };
  const body = streamPages(sources, { page, last: 3 }, picoPartEncoder("raw", 0, 3), budget);
  expect((await new Response(body).bytes()).length).toBe(200_001);
});
