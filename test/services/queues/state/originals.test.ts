import { expect, test } from "bun:test";
import { DUPLICATE_LINKS_MAX, DuplicateLinks } from "../../../../src/services/queues/state/deduplication/duplicate-links.ts";
import { digestOf } from "../../../../src/services/queues/state/deduplication/job-ids.ts";
import { ORIGINALS_MAX } from "../../../../src/services/queues/state/deduplication/originals.ts";
import { QUEUE_RECORD } from "../../../../src/services/queues/state/format/record-format.ts";
import { QueueState } from "../../../../src/services/queues/state/state.ts";
import { lookupsOfSegment } from "../stream-lookups.ts";

const DIGEST = digestOf(Uint8Array.of(1));
const at = (offset) => ({ segmentId: 2, offset, timestampMs: 1000 + offset });

function withDuplicates(count) {
  const state = new QueueState(lookupsOfSegment());
  state.apply({ config: { settings: {} } });
  state.ids.beginWindow({ digest: DIGEST, ...at(0), createdAtMs: null }, 1000);
  state.originals.noteOriginal(DIGEST, at(0));
  for (let offset = 1; offset <= count; offset++) state.originals.share(at(offset), at(0));
  return state;
}

test("originals are stored once", () => {
  const state = withDuplicates(1);
  expect([state.takeChange().originals.length, state.takeChange()]).toEqual([2, null]);
});

test("a snapshot keeps the original of a duplicate after its id has expired", () => {
  const [state, loaded] = [withDuplicates(1), new QueueState(lookupsOfSegment())];
  state.ids.expireBefore(5000);
  const records = [...state.snapshot()];
  for (const record of records) loaded.apply(record);
  expect([loaded.originals.of(at(1)), records.flatMap(({ originals = [] }) => originals).length]).toEqual([at(0), 1]);
});

test("the oldest duplicates are forgotten at the limit", () => {
  const { originals } = withDuplicates(ORIGINALS_MAX);
  expect([originals.of(at(1)), originals.of(at(ORIGINALS_MAX))]).toEqual([null, at(0)]);
});

test("the stored link of a duplicate is pinned, shares no output, and leaves the snapshot once its original has ended", () => {
  const state = new QueueState(lookupsOfSegment());
  state.apply({ config: { settings: {} } });
  state.duplicateLinks.add(at(1), at(0));
  const { originals } = state.takeChange();
  const stored = { originals: [["--2-1-1001", 2, 0, 1000]] };
  expect(QUEUE_RECORD.encode({ originals })).toEqual(stored);
  expect(QUEUE_RECORD.decode(stored)).toEqual({ originals });

  const loaded = new QueueState(lookupsOfSegment());
  loaded.apply({ config: { settings: {} }, totals: { dead: 1, lost: 0, lastBatch: 1 }, originals });
  expect([loaded.originalOf(at(1)), loaded.originals.of(at(1))]).toEqual([at(0), null]);
  const rowsOf = (each) => [...each.snapshot()].flatMap((record) => record.originals ?? []);
  expect([rowsOf(state), rowsOf(loaded)]).toEqual([[], originals]);
});

test.each([
  ["unknown", at(0)],
  ["source", null],
])("at the limit of links, the oldest to a waiting job stays only if others can go (%s)", (whereOthersAre, expected) => {
  const links = new DuplicateLinks(({ offset }) => (offset === 0 ? "source" : whereOthersAre));
  links.add(at(2), at(0));
  for (let count = 0; count < DUPLICATE_LINKS_MAX; count++) links.add(at(3 + count), at(1));
  expect([links.find(at(2)), links.find(at(3)), links.find(at(DUPLICATE_LINKS_MAX))]).toEqual([expected, null, at(1)]);
});

test("the rows of messages do not push out those of duplicates and ids", () => {
  const { originals } = withDuplicates(1);
  const last = 2 + ORIGINALS_MAX;
  for (let offset = 2; offset <= last; offset++) originals.share(at(offset), at(0), { isTaken: true });
  expect([originals.of(at(1)), originals.of(at(2)), originals.of(at(last))]).toEqual([at(0), null, at(0)]);
  expect(originals.keptSince(0)).toEqual([at(0)]);
});

test("the links of messages do not push out that of a duplicate whose original may be a dead letter", () => {
  const links = new DuplicateLinks(({ offset }) => (offset === 0 ? "unknown" : "source"));
  links.add(at(2), at(0));
  for (let count = 0; count < DUPLICATE_LINKS_MAX; count++) links.addTaken(at(3 + count), at(1));
  expect([links.find(at(2)), links.find(at(3))]).toEqual([at(0), null]);
});
