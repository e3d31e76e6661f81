import { expect, test } from "bun:test";
import { TailFeed } from "../../../../src/services/streams/service/tail-feed.ts";
import { ManualClock, settled } from "../../../support/manual-clock.ts";

const { signal } = new AbortController();

test("a change is reported until it is acknowledged, and a poll waits for the next one", async () => {
  const feed = new TailFeed(new ManualClock());
  const start = await settled(feed.poll("a", null, 1000, signal));
  feed.note(7, 1);
  feed.note(7, 2);
  expect((await feed.poll("a", start, 0, signal)).tails).toEqual([[7, 2]]);
  feed.note(8, 1);
  const repeated = await feed.poll("a", start, 0, signal);
  expect(new Map(repeated.tails)).toEqual(
    new Map([
      [7, 2],
      [8, 1],
    ]),
  );
  const waiting = feed.poll("a", repeated, 1000, signal);
  feed.note(9, 5);
  expect(await settled(waiting)).toMatchObject({ feedId: start.feedId, tails: [[9, 5]] });
});

test("a reader that falls behind or stays away gets a new feed", async () => {
  const clock = new ManualClock();
  const feed = new TailFeed(clock);
  const first = await feed.poll("a", null, 0, signal);
  for (let streamId = 0; streamId <= 100_000; streamId++) feed.note(streamId, 1);
  const second = await feed.poll("a", first, 0, signal);
  await clock.advance(61_000);
  feed.dropIdleReaders();
  const third = await feed.poll("a", second, 0, signal);
  expect(new Set([first, second, third].map(({ feedId }) => feedId)).size).toBe(3);
});
