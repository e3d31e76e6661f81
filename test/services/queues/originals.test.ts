import { expect, test } from "bun:test";
import { ORIGINALS_MAX } from "../../../src/services/queues/state/originals.ts";
import { versionOfRecord } from "../../../src/services/queues/state/record-format.ts";
import { QueueState } from "../../../src/services/queues/state/state.ts";
import { lookupsOfSegment } from "./stream-lookups.ts";

const ID = Uint8Array.of(1);
const at = (offset) => ({ segmentId: 2, offset, timestampMs: 1000 + offset });

function withDuplicates(count) {
  const state = new QueueState(lookupsOfSegment());
  state.apply({ config: { settings: {} } });
  state.ids.admit(ID, { timestampMs: at(0).timestampMs, createdAtMs: null }, 1000);
  state.originals.noteOriginal(ID, at(0));
  for (let offset = 1; offset <= count; offset++) state.originals.noteDuplicate(ID, at(offset));
  return state;
}

test("originals are stored only once every node can read them", () => {
  const state = withDuplicates(1);
  expect([state.takeChange(), ...state.snapshot()].filter((record) => "originals" in record)).toEqual([]);
  state.canStoreVersion2 = true;
  const change = state.takeChange();
  expect([change.originals.length, versionOfRecord(change), state.takeChange()]).toEqual([2, 2, null]);
});

test("a snapshot keeps the original of a duplicate after its id has expired", () => {
  const [state, loaded] = [withDuplicates(1), new QueueState(lookupsOfSegment())];
  state.canStoreVersion2 = true;
  state.ids.expireBefore(5000);
  const records = [...state.snapshot()];
  for (const record of records) loaded.apply(record);
  expect([loaded.originals.of(at(1)), records.flatMap(({ originals = [] }) => originals).length]).toEqual([at(0), 1]);
});

test("the oldest duplicates are forgotten at the limit", () => {
  const { originals } = withDuplicates(ORIGINALS_MAX);
  expect([originals.of(at(1)), originals.of(at(ORIGINALS_MAX))]).toEqual([null, at(0)]);
});
