import { expect, test } from "bun:test";
import { makePageSource, type PageEvents } from "../../../../src/api/http/live/live-pages.ts";
import { WorkQueue } from "../../../../src/lib/async/work-queue.ts";
import { systemClock } from "../../../../src/lib/clock.ts";
import { unavailable } from "../../../../src/lib/errors.ts";
import type { ReadRequest } from "../../../../src/services/streams/stream-service.ts";
import { codeOf } from "../../../support/code-of.ts";
import { FakeStream } from "../fake-streams.ts";

const REQUEST: ReadRequest = { name: "/s", from: 0, recordsMax: 0, bytesMax: 1 };
const EVENTS: PageEvents = {
  encode: (page) => new TextEncoder().encode(`${page.from}-${page.next}${page.isEnd ? " end" : ""}`),
  chunks: () => [],
};

function follow(stream: FakeStream) {
  const source = makePageSource({ service: stream, work: new WorkQueue(systemClock) }, stream.read(REQUEST), REQUEST, EVENTS);
  /** Returns the next chunk, waiting for it as an event stream does. */
  const next = async (): Promise<string | null> => {
    const woken = Promise.withResolvers<void>();
    const chunk = await source.next(woken.resolve, () => {});
    if (chunk !== "wait") return chunk instanceof Uint8Array ? new TextDecoder().decode(chunk) : null;
    await woken.promise;
    return next();
  };
  return { next, source };
}

test("pages are delivered one at a time, and the last one reports the end", async () => {
  const stream = new FakeStream("/s");
  stream.push("a", "b");
  stream.push("c");
  stream.isClosed = true;
  const { next } = follow(stream);
  expect([await next(), await next(), await next(), await next()]).toEqual(["0-1", "1-2", "2-3 end", null]);
});

test("a record appended between a read and the wait is delivered without a further append", async () => {
  const stream = new FakeStream("/s");
  const { next } = follow(stream);
  expect(await next()).toBe("0-0");
  stream.push("a");
  expect(await next()).toBe("0-1");
  const waiting = next();
  stream.push("b");
  expect(await waiting).toBe("1-2");
});

test("a close is reported with or without final data", async () => {
  const stream = new FakeStream("/s");
  const { next } = follow(stream);
  expect(await next()).toBe("0-0");
  stream.push("last");
  stream.isClosed = true;
  expect(await next()).toBe("0-1 end");
  expect(await next()).toBeNull();

  const other = new FakeStream("/s");
  const { next: rest } = follow(other);
  await rest();
  const waiting = rest();
  other.isClosed = true;
  other.wake();
  expect(await waiting).toBe("0-0 end");
});

test("a delete ends the event stream, even if the name is reused before the delete is noticed", async () => {
  const stream = new FakeStream("/s");
  stream.push("a");
  const { next } = follow(stream);
  await next();
  const waiting = next();
  stream.isDeleted = true;
  stream.wake();
  expect(await waiting).toBeNull();

  const recreated = new FakeStream("/s");
  recreated.push("a", "b");
  const { next: rest } = follow(recreated);
  expect(await rest()).toBe("0-1");
  recreated.beforeRead = () => {
    recreated.streamId = 2;
  };
  expect(await rest()).toBeNull();
});

test("a cancelled wait is unparked, and the next call finds a later record", async () => {
  const stream = new FakeStream("/s");
  const { next, source } = follow(stream);
  expect(await next()).toBe("0-0");
  let woken = 0;
  expect(
    await source.next(
      () => (woken += 1),
      () => {},
    ),
  ).toBe("wait");
  expect(stream.parkedCount).toBe(1);
  source.stopWaiting();
  expect(stream.parkedCount).toBe(0);
  stream.push("a");
  expect(woken).toBe(0);
  expect(await next()).toBe("0-1");
});

test("a page that does not fit the budget is delivered on retry, including the first page", async () => {
  const stream = new FakeStream("/s");
  stream.push("a");
  stream.push("b");
  const { next, source } = follow(stream);
  const reject = () => {
    throw unavailable("budget exhausted");
  };
  const tryNext = async () => source.next(() => {}, reject);
  for (const page of ["0-1", "1-2"]) {
    expect(await codeOf(tryNext)).toBe("unavailable");
    expect(await next()).toBe(page);
  }
  const woken = Promise.withResolvers<void>();
  expect(await source.next(woken.resolve, reject)).toBe("wait");
  stream.push("c");
  stream.isClosed = true;
  await woken.promise;
  expect(await codeOf(tryNext)).toBe("unavailable");
  expect(await next()).toBe("2-3 end");
  expect(await next()).toBeNull();
});
