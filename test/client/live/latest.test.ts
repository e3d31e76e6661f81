import { expect, test } from "bun:test";
import { followLatest } from "../../../src/client/pico/latest.ts";
import { TopicRecord } from "../../../src/client/pico/topic-page.ts";

function recordOf(segment: number, timestampMs: number, key: string, body: string | null): TopicRecord {
  return new TopicRecord(segment, {
    seq: 0,
    timestampMs,
    key: Buffer.from(key),
    headers: [],
    body: body === null ? null : Buffer.from(body),
  });
}

test("a key's older value in another partition replaces neither its newer value nor its tombstone", async () => {
  async function* follow() {
    const page = { next: "", isEnd: false, streamTag: null };
    yield { ...page, isUpToDate: false, records: [recordOf(1, 20, "a", "new"), recordOf(1, 20, "b", null)] };
    yield { ...page, isUpToDate: true, records: [recordOf(0, 10, "a", "old"), recordOf(0, 10, "b", "old")] };
  }
  const turns = await Array.fromAsync(followLatest(follow, {}));
  expect(turns.map(({ values }) => Array.from(values, ([key, record]) => [key, record.text()]))).toEqual([[["a", "new"]]]);
});

test("a deleted key does not come back from another partition if the reader falls behind after its first turn", async () => {
  async function* follow() {
    const page = { next: "", isEnd: false, streamTag: null };
    yield { ...page, isUpToDate: true, records: [] };
    yield { ...page, isUpToDate: false, records: [recordOf(1, 20, "a", null)] };
    yield { ...page, isUpToDate: true, records: [recordOf(0, 10, "a", "old"), recordOf(0, 10, "b", "kept")] };
  }
  const turns = await Array.fromAsync(followLatest(follow, {}));
  expect(turns.map(({ changes }) => [...changes.keys()])).toEqual([[], ["b"]]);
});

test("a reader that stays behind remembers only the latest 100,000 deletions", async () => {
  async function* follow() {
    const page = { next: "", isEnd: false, streamTag: null };
    yield { ...page, isUpToDate: true, records: [] };
    yield { ...page, isUpToDate: false, records: Array.from({ length: 100_001 }, (_, key) => recordOf(1, 20, String(key), null)) };
    yield { ...page, isUpToDate: false, records: [recordOf(0, 10, "0", "old"), recordOf(0, 10, "1", "old")] };
  }
  const turns = await Array.fromAsync(followLatest(follow, {}));
  expect(turns.map(({ changes }) => [...changes.keys()])).toEqual([[], ["0"]]);
});
