import { expect, test } from "bun:test";
import { SharedPages } from "../../../../src/services/topics/read/shared-pages.ts";
import type { TopicPage, TopicReadRequest } from "../../../../src/services/topics/topic-service.ts";
import { ManualClock } from "../../../support/manual-clock.ts";

const REQUEST = { name: "/t", recordsMax: 0, bytesMax: 100 } as TopicReadRequest;

function setUp(recordCount: number) {
  const clock = new ManualClock();
  const pages = new SharedPages(clock);
  const get = (position = "p", request = REQUEST) =>
    pages.get(request, position, async () => ({ records: Array(recordCount) }) as unknown as TopicPage);
  return { clock, get };
}

test("readers at the same position share a page with records for a moment", async () => {
  const { clock, get } = setUp(1);
  const page = await get();
  expect([await get(), await get("q"), await get("p", { ...REQUEST, recordsMax: 1 })].map((other) => other === page)).toEqual([
    true,
    false,
    false,
  ]);
  await clock.advance(1000);
  expect(await get()).not.toBe(page);
});

test("an empty page is shared only while it is being read", async () => {
  const { get } = setUp(0);
  const [first, second] = await Promise.all([get(), get()]);
  expect([second === first, (await get()) === first]).toEqual([true, false]);
});

test("a new request does not join a read that has begun", async () => {
  const pages = new SharedPages(new ManualClock());
  const begun = Promise.withResolvers<void>();
  const slow = Promise.withResolvers<TopicPage>();
  const first = pages.getFresh(REQUEST, "p", () => {
    begun.resolve();
    return slow.promise;
  });
  await begun.promise;
  const second = pages.getFresh(REQUEST, "p", async () => ({ position: "later" }) as TopicPage);
  slow.resolve({ position: "earlier" } as TopicPage);
  expect([(await first).position, (await second).position]).toEqual(["earlier", "later"]);
});
