/** Where the page's own samples join those of the nodes. */
import { afterEach, expect, mock, spyOn, test } from "bun:test";
import { join } from "node:path";
import { eventually } from "../support/eventually.ts";

const load = (path: string) => import(join(import.meta.dir, "../../public/app", path));
const { plotHistory, watchHistory } = await load("history.js");
const { noteNodeTime } = await load("node-clock.js");

afterEach(() => {
  mock.restore();
  Reflect.deleteProperty(globalThis, "document");
  noteNodeTime(new Headers({ date: new Date().toUTCString() }));
});

test.each([
  { name: "a rate that has only one reading leaves no gap", aheadMs: 0, values: {}, drawn: [60, 60] },
  { name: "a browser's clock that is ahead leaves no gap", aheadMs: 300_000, values: { rate: 70 }, drawn: [60, 70] },
  { name: "a failed request leaves a gap", aheadMs: 0, values: null, drawn: [60, null] },
])("$name", async ({ aheadMs, values, drawn }) => {
  const nodeMs = Date.now() - aheadMs;
  Object.assign(globalThis, { document: { hidden: false } });
  spyOn(globalThis, "fetch").mockResolvedValue(
    Response.json({ samples: [[nodeMs, 60]] }, { headers: { date: new Date(nodeMs).toUTCString() } }),
  );
  const show = mock();
  const plot = plotHistory({}, ["rate"], [{ show }], {
    feed: { denials: new Map(), listen: () => {} },
    signal: new AbortController().signal,
  });
  await eventually("the history is drawn", () => show.mock.calls.length > 0);
  plot(values);
  expect(show.mock.lastCall?.[0].map(({ rate }) => rate)).toEqual(drawn);
});

test("the history is read again at once after a restart, but not when an older node responds", async () => {
  Object.assign(globalThis, { document: { hidden: false } });
  const fetched = spyOn(globalThis, "fetch").mockImplementation(async () => Response.json({ samples: [] }));
  const feed = { denials: new Map(), link: "live", activity: { startedAtMs: 2000 }, listen: mock() };
  watchHistory({}, { feed, signal: new AbortController().signal }, () => {});
  const [[poll]] = feed.listen.mock.calls;
  const counts = [];
  for (const startedAtMs of [2000, 1000, 3000, 3000]) {
    feed.activity = { startedAtMs };
    await poll();
    counts.push(fetched.mock.calls.length);
  }
  expect(counts).toEqual([1, 1, 2, 2]);
});
