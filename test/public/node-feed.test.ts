/** How the dashboard merges a node's activity from one poll to the next. */
import { afterEach, expect, spyOn, test } from "bun:test";
import { join } from "node:path";

const { NodeFeed } = await import(join(import.meta.dir, "../../public/app/node-feed.js"));

const HOUR_MS = 3_600_000;
const STARTED_AT_MS = 10 * HOUR_MS;

/** The part of `document` that the feed uses: visibility and its event. */
class FakeDocument extends EventTarget {
  hidden = false;

  hide(): void {
    this.hidden = true;
    this.dispatchEvent(new Event("visibilitychange"));
  }
}

const fakeDocument = new FakeDocument();
const fetching = spyOn(globalThis, "fetch");

afterEach(() => {
  fakeDocument.hide();
  fetching.mockRestore();
  Reflect.deleteProperty(globalThis, "document");
});

test("replaces the samples when the node's clock moves back", async () => {
  Reflect.set(globalThis, "document", fakeDocument);
  let nowMs = STARTED_AT_MS + HOUR_MS;
  const activity = () => ({ startedAtMs: STARTED_AT_MS, nowMs, samples: [{ atMs: nowMs - 2000 }, { atMs: nowMs }] });
  fetching.mockImplementation(
    Object.assign(async (path: unknown) => Response.json(String(path).startsWith("/admin/activity") ? activity() : {}), {
      preconnect: () => {},
    }),
  );
  const feed = new NodeFeed();
  const nextPoll = () => new Promise<void>((resolve) => feed.listen(resolve, new AbortController().signal));
  feed.start();
  feed.listenToAll(() => {}, new AbortController().signal);
  await nextPoll();
  expect(feed.activity.samples).toEqual(activity().samples);

  nowMs -= HOUR_MS / 2;
  feed.refresh();
  await nextPoll();
  expect(feed.activity.samples).toEqual(activity().samples);
});
