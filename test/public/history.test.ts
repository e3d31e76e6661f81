/** Where the page's own samples join those of the nodes. */
import { afterEach, expect, mock, spyOn, test } from "bun:test";
import { join } from "node:path";
import { eventually } from "../support/eventually.ts";

const load = (path: string) => import(join(import.meta.dir, "../../public/app", path));
const { plotHistory } = await load("history.js");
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
