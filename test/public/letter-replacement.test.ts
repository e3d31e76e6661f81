/** What the edit of a dead letter does when its requests fail or are repeated. */
import { afterEach, expect, mock, setSystemTime, spyOn, test } from "bun:test";
import { join } from "node:path";

const { LetterReplacement } = await import(join(import.meta.dir, "../../public/app/queue/dialogs/letter-replacement.js"));

const WINDOW_MS = 300_000;
const EDIT = { body: "edited" };

afterEach(() => {
  mock.restore();
  setSystemTime();
  Reflect.deleteProperty(globalThis, "localStorage");
});

/** With `earlier`, each send is a duplicate of that job. `failures` has the status of the next request that ends in each name. */
function serveQueue({ windowMs = WINDOW_MS, earlier }: { windowMs?: number; earlier?: object } = {}) {
  setSystemTime(Date.now());
  const stored = new Map<string, string>();
  const localStorage = { getItem: stored.get.bind(stored), setItem: stored.set.bind(stored), removeItem: stored.delete.bind(stored) };
  Object.assign(globalThis, { localStorage });
  const letter = { ref: "letter", state: "dead", deadAt: 1, retryTag: "tag" };
  const responses: Record<string, object> = {
    orders: { deduplicationMs: windowMs },
    letter,
    messages: { ref: "sent" },
    sent: { duplicateOf: earlier && "earlier" },
    earlier: { ref: "earlier", ...earlier },
    cancel: { changed: true },
  };
  const failures = new Map<string, number>();
  const writes: string[] = [];
  spyOn(globalThis, "fetch").mockImplementation((async (path, options) => {
    const name = String(path).replace(/^.*\/|\?.*$/g, "");
    const status = failures.get(name);
    failures.delete(name);
    if (options?.method === "POST") writes.push(name);
    return status === undefined ? Response.json(responses[name]) : new Response("failed", { status });
  }) as typeof fetch);
  return { letter, failures, writes, stored, open: () => new LetterReplacement("orders", { ...letter }) };
}

test.each([0, WINDOW_MS])("a repeat after a window of %d ms needs a confirmation, also in a new dialog", async (windowMs) => {
  const { failures, writes, stored, open } = serveQueue({ windowMs });
  failures.set("cancel", 503);
  await expect(open().run(EDIT)).rejects.toThrow("discarding the letter failed");
  setSystemTime(Date.now() + windowMs);
  const second = open();
  await expect(second.run(EDIT)).rejects.toThrow("could run twice");
  expect(writes).toEqual(["messages", "cancel"]);
  expect(await second.run(EDIT)).toMatchObject({ sentRef: "sent", changed: true });
  expect(stored.size).toBe(0);
});

test.each([
  [504, "may have been sent", true],
  [413, "nothing was sent", false],
])("after a send with status %d and a redrive, it says %j, even without storage", async (status, text, isBodyFixed) => {
  const { letter, failures, open } = serveQueue();
  Reflect.deleteProperty(globalThis, "localStorage");
  const replacement = open();
  failures.set("messages", status);
  await expect(replacement.run(EDIT)).rejects.toThrow("failed");
  expect(replacement.isBodyFixed).toBe(isBodyFixed);
  letter.state = "ready";
  await expect(replacement.run(EDIT)).rejects.toThrow(text);
});

test.each([
  ["sent", { state: "ready", body: "other" }, "this edit was dropped"],
  ["messages", { state: "ready", body: "other" }, "this edit was dropped"],
  ["earlier", { state: "dead", body: "other" }, "edit it instead"],
  ["messages", { state: "done" }, "Any change since that send was dropped"],
])("a failed request for %j does not hide the earlier edit %j", async (request, earlier, text) => {
  const { failures, writes, open } = serveQueue({ earlier });
  const replacement = open();
  failures.set(request, 503);
  await expect(replacement.run(EDIT)).rejects.toThrow("failed");
  await expect(replacement.run(EDIT)).rejects.toThrow(text);
  expect(writes).not.toContain("cancel");
  expect(await replacement.run(EDIT)).toEqual({ sentRef: "earlier", isEarlierSend: true, changed: true });
});

test("a duplicate with the same bytes counts as sent", async () => {
  const { open } = serveQueue({ earlier: { state: "ready", body: "é" } });
  expect(await open().run({ body_b64: "w6k=" })).toEqual({ sentRef: "earlier", isEarlierSend: false, changed: true });
});

test("a token that may send but not discard is not told to confirm again", async () => {
  const { failures, open } = serveQueue({ windowMs: WINDOW_MS });
  failures.set("cancel", 403);
  await expect(open().run(EDIT)).rejects.toThrow(/[^.]\. Discard it with another token/);
});
