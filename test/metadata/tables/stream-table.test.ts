import { expect, test } from "bun:test";
import type { StreamEntry } from "../../../src/metadata/state/entries.ts";
import { NameHints } from "../../../src/metadata/tables/name-hints.ts";
import { StreamTable } from "../../../src/metadata/tables/stream-table.ts";
import { SeededRandom } from "../../support/seeded-random.ts";

const SETTINGS = { contentType: "text/plain", ttlSeconds: null, expiresAtMs: null };
/** These names have the same FNV-1a hash. */
const COLLIDING = ["costarring", "liquid"] as const;

function entryOf(streamId: number, name: string, changed: Partial<StreamEntry> = {}): StreamEntry {
  return {
    streamId,
    name,
    settings: { ...SETTINGS },
    createdAtMs: 1_700_000_000_000 + streamId,
    streamEpoch: 1,
    owner: { nodeId: 1, nodeEpoch: 1 },
    deadlineMs: null,
    startOffset: 0,
    isClosed: false,
    fork: null,
    forkCount: 0,
    isDeleted: false,
    transfer: null,
    ...changed,
  };
}

function newTable(): StreamTable {
  return new StreamTable((name) => name);
}

test.each<Partial<StreamEntry>>([
  {},
  { streamEpoch: 7 },
  { owner: null },
  { deadlineMs: 5 },
  { startOffset: 3 },
  { isClosed: true },
  { fork: { sourceId: 9, sourceName: "/source", offset: 2, requestedOffset: null, requestedSubOffset: 0 } },
  { forkCount: 1 },
  { isDeleted: true },
  { transfer: { toNodeId: 2, deadlineMs: 5 } },
  { settings: { ...SETTINGS, contentType: "application/json" } },
  { settings: { ...SETTINGS, expiresAtMs: 5 } },
  { settings: { ...SETTINGS, retention: { ms: 5, bytes: null } } },
])("returns an entry as it was stored: %j", (changed) => {
  const table = newTable();
  table.put(null, entryOf(1, "/other"));
  const entry = entryOf(2, "/stream", changed);
  table.put(null, entry);
  expect([table.byId(2), table.byName("/stream")]).toEqual([entry, entry]);
});

test("streams with equal settings share them", () => {
  const table = newTable();
  const json = { settings: { ...SETTINGS, contentType: "application/json" } };
  for (const entry of [entryOf(1, "/a"), entryOf(2, "/b", json), entryOf(3, "/c")]) table.put(null, entry);
  expect(table.byId(3)?.settings).toBe(table.byId(1)?.settings);
});

test("tells apart names with the same hash", () => {
  const [first, second] = COLLIDING;
  const hints = new NameHints();
  hints.add(first, 1);
  expect(hints.get(second)).toBe(1);

  const table = newTable();
  const idsByName = () => COLLIDING.map((name) => table.byName(name)?.streamId);
  table.put(null, entryOf(1, first));
  expect(idsByName()).toEqual([1, undefined]);
  table.put(null, entryOf(2, second));
  expect(idsByName()).toEqual([1, 2]);
  table.remove(entryOf(1, first));
  expect(idsByName()).toEqual([undefined, 2]);
});

test("loads names with the same hash", () => {
  const table = newTable();
  const entries = COLLIDING.map((name, at) => table.load(entryOf(2 - at, name)));
  table.loaded();
  expect(COLLIDING.map((name) => table.byName(name))).toEqual(entries);
  expect(table.list("", null, 10)).toEqual(entries);
});

test("has hints for nearly all names", () => {
  const hints = new NameHints();
  const ids = Array.from({ length: 16_000 }, (_, at) => 2 ** 40 + at);
  for (const id of ids) hints.add(`/orders/${id}`, id);
  expect(ids.filter((id) => hints.get(`/orders/${id}`) === id).length).toBeGreaterThan(ids.length * 0.98);
});

test("finds every stream by name, and lists those that can expire, while names are loaded, removed and reused", () => {
  const random = new SeededRandom(1);
  const table = newTable();
  const model = new Map<string, StreamEntry>();
  const names = Array.from({ length: 2000 }, (_, at) => `/${at}`);
  let nextId = 1;
  const draw = (name: string) => entryOf(nextId++, name, { settings: { ...SETTINGS, ttlSeconds: random.below(3) === 0 ? 60n : null } });
  for (const name of names.slice(0, 500)) model.set(name, table.load(draw(name)));
  table.loaded();
  for (let step = 0; step < 6000; step++) {
    const name = `/${random.below(names.length)}`;
    const known = model.get(name);
    if (known === undefined) model.set(name, table.put(null, draw(name)));
    else if (random.below(2) === 0) model.set(name, table.put(known, { ...known, isDeleted: true }));
    else {
      table.remove(known);
      model.delete(name);
    }
  }
  expect(names.map((name) => table.byName(name))).toEqual(names.map((name) => model.get(name) ?? null));
  const expiring = [...model.values()].filter(({ settings, isDeleted }) => settings.ttlSeconds !== null && !isDeleted);
  expect([...table.counts.expiring()].sort()).toEqual(expiring.map(({ streamId }) => streamId).sort());
});
