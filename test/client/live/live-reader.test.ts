import { expect, test } from "bun:test";
import { StreamError } from "../../../src/client/core/errors/stream-error.ts";
import type { Page } from "../../../src/client/core/stream/stream-handle.ts";
import { Transport } from "../../../src/client/http/transport.ts";
import { followPages, type LiveSource } from "../../../src/client/live/live-reader.ts";
import { picoError } from "../../../src/client/pico/errors.ts";
import { ManualClock, quiet } from "../../support/manual-clock.ts";

const TOTAL_MS = 60_000;

test("an event stream that stays open without data resets the retry budget for the next outage", async () => {
  const clock = new ManualClock();
  const seams = { clock, random: { fraction: () => 0.5 } };
  const transport = new Transport({ url: "http://127.0.0.1:1", seams, retry: { totalMs: TOTAL_MS } }, picoError);
  const empty: Page<number> = { next: 0, isUpToDate: true, isEnd: false, streamTag: null };
  let isDown = false;
  let opened = 0;
  const failIfDown = async () => {
    if (isDown) throw new StreamError("unavailable", "no node is available", { isRetryable: true });
  };
  const source: LiveSource<number, Page<number>> = {
    isEmpty: () => true,
    readPage: () => failIfDown().then(() => empty),
    longPoll: () => Promise.reject(new Error("unexpected long poll")),
    openEvents: async () => {
      await failIfDown();
      opened += 1;
      const pages = [empty];
      const next = async () => pages.shift() ?? (await new Promise<null>((resolve) => void clock.schedule(55_000, () => resolve(null))));
      return { next, close() {} };
    },
  };
  let end: unknown = null;
  const reading = (async () => {
    for await (const _ of followPages(transport, source, { live: "sse", retry: { attemptsMax: 1000 } }));
  })().catch((error: unknown) => {
    end = error;
  });
  for (let outage = 0; outage < 3; outage++) {
    isDown = true;
    await clock.advance(56_000);
    isDown = false;
    await clock.advance(TOTAL_MS * 3);
    await quiet();
    expect([outage, end]).toEqual([outage, null]);
  }
  expect(opened).toBeGreaterThan(5);
  void reading;
});
