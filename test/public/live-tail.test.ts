/** The dashboard's live tail, against a node. */
import { expect, spyOn, test } from "bun:test";
import { join } from "node:path";
import { eventually } from "../support/eventually.ts";
import { MemoryNode } from "../support/memory-node.ts";

const { LiveTail } = await import(join(import.meta.dir, "../../public/app/live-tail.js"));
const { StreamCursor } = await import(join(import.meta.dir, "../../public/app/live-cursors.js"));

const FREE_LOCKS = { request: async (_name: string, _options: object, use: (lock: object) => unknown) => use({}) };

test.each([
  { mode: "polls", locks: undefined },
  { mode: "reads events", locks: FREE_LOCKS },
])(
  "a tail that $mode starts again if its stream is replaced during a pause",
  async ({ locks }) => {
    await using node = await MemoryNode.start();
    const realFetch = fetch;
    const fill = async (...bodies: string[]) => {
      await realFetch(`${node.pico}/s`, { method: "PUT" });
      for (const body of bodies) await realFetch(`${node.pico}/s`, { method: "POST", body });
    };
    const toNode = (path: string, init: RequestInit) => realFetch(`${node.pico}/s${new URL(path, node.pico).search}`, init);
    using _fetching = spyOn(globalThis, "fetch").mockImplementation(toNode as typeof fetch);
    using cleanup = new DisposableStack();
    Reflect.set(globalThis, "document", new EventTarget());
    Reflect.set(navigator, "locks", locks);
    cleanup.defer(() => {
      Reflect.deleteProperty(globalThis, "document");
      Reflect.deleteProperty(navigator, "locks");
    });
    const shown: unknown[] = [];
    const tail = new LiveTail({
      cursor: new StreamCursor("/s", null, 0),
      onRecords: (records: { body: string }[]) => shown.push(...records.map(({ body }) => body)),
      onGap: (gap: object) => shown.push(gap),
      onState: () => {},
      signal: new AbortController().signal,
    });
    const followUntil = async (body: string) => {
      tail.start();
      await eventually(() => shown.includes(body));
      tail.stop();
    };

    await fill("old 0", "old 1");
    await followUntil("old 1");
    await realFetch(`${node.pico}/s`, { method: "DELETE" });
    await fill("new 0", "new 1", "new 2");
    await followUntil("new 2");
    expect(shown).toEqual(["old 0", "old 1", { from: 2, to: 0, isRecreated: true }, "new 0", "new 1", "new 2"]);
  },
  30_000,
);
