import { expect, test } from "bun:test";
import { apply } from "../../../src/metadata/apply/apply.ts";
import { decodeRow, encodeRowValue } from "../../../src/metadata/state/state-format.ts";
import { MetadataState } from "../../../src/metadata/tables/state.ts";
import { resultOf } from "../state-fixture.ts";
import { A, B, TopicFixture } from "../topic-fixture.ts";

function loadInReverse(state: MetadataState): MetadataState {
  const loaded = new MetadataState();
  for (const key of [...state.rowKeys()].reverse()) {
    const value = encodeRowValue(state.row(key) ?? expect.unreachable());
    loaded.load(key, value, decodeRow(key, value));
  }
  loaded.loaded(state.appliedIndex, state.appliedRowId);
  return loaded;
}

test("a node that has loaded a snapshot gives erased segments the same generations as the others", () => {
  const fixture = new TopicFixture([A, B]);
  const scopeId = fixture.topic.topicId;
  const ends = [0, 1].map((segmentId) => ({ streamId: fixture.segment(segmentId).streamId, segmentId, endOffset: 5 }));
  fixture.run(A, { type: "start_erasure", scopeId, target: { salt: "00", digests: ["ab"], ends } });
  const erasureId = fixture.state.appliedIndex;
  const restarted = loadInReverse(fixture.state);

  expect(resultOf(fixture.run(B, { type: "finish_erasure_stage", scopeId, erasureId, stage: "records" }))).toBe("applied");
  apply(restarted, fixture.rows.at(-1) ?? expect.unreachable());
  expect(ends.map(({ streamId }) => restarted.streamById(streamId))).toEqual(ends.map(({ streamId }) => fixture.stream(streamId)));
});
