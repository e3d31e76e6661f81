/** A replay must reach the state that the release which wrote the log has reached. */
import { describe, expect, test } from "bun:test";
import { nodeName, StateFixture } from "../state-fixture.ts";

const NODE = nodeName(1);

describe.each([12, 13] as const)("in a log of command version %d", (version) => {
  function exportedStream() {
    const fixture = new StateFixture();
    const { firstStreamId: streamId } = fixture.register(NODE);
    fixture.run(NODE, { type: `enable_version_${version}` });
    fixture.create(NODE, streamId, "/s");
    fixture.run(NODE, { type: "set_files", scopeId: streamId, change: { format: "iceberg" } });
    return { fixture, streamId };
  }

  test("a delete starts a final export only from version 13", () => {
    const { fixture, streamId } = exportedStream();
    expect(fixture.run(NODE, { type: "delete_stream", streamId }).applied).toBe(true);
    expect(fixture.state.streamById(streamId) !== null).toBe(version === 13);
  });

  test("a column's former field and type are kept only from version 13", () => {
    const { fixture, streamId: scopeId } = exportedStream();
    fixture.run(NODE, { type: "set_columns", scopeId, columns: [{ name: "n", path: "a", type: "long" }] });
    fixture.run(NODE, { type: "set_columns", scopeId, columns: [{ name: "n", path: "b", type: "long" }] });
    fixture.run(NODE, { type: "start_backfill", scopeId, columns: [{ name: "n", path: "b", type: "double" }] });
    const { formerFields = [], formerColumns = [] } = fixture.stream(scopeId);
    expect([formerFields.length, formerColumns.length]).toEqual(version === 13 ? [1, 1] : [0, 0]);
  });
});

test.each([16, 17] as const)(
  "a typed column takes a standard name only from version 17, in an export that began in version %d",
  (version) => {
    const fixture = new StateFixture();
    const { firstStreamId: scopeId } = fixture.register(NODE);
    fixture.run(NODE, { type: `enable_version_${version}` });
    fixture.create(NODE, scopeId, "/s");
    fixture.run(NODE, { type: "set_files", scopeId, change: { format: "iceberg" } });
    expect(fixture.stream(scopeId).standardNames !== undefined).toBe(version === 17);
    fixture.run(NODE, { type: "enable_version_17" });
    const { applied } = fixture.run(NODE, { type: "set_columns", scopeId, columns: [{ name: "key", path: "key", type: "long" }] });
    expect([applied, fixture.stream(scopeId).standardNames?.prefixed]).toEqual(version === 17 ? [true, ["key"]] : [false, undefined]);
  },
);
