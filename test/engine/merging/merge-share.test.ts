import { describe, expect, test } from "bun:test";
import type { RegistrationName } from "../../../src/domain/identity/registration.ts";
import { MergeShare } from "../../../src/engine/merging/merge-share.ts";
import { DEDICATED_LEVEL } from "../../../src/metadata/commands/command.ts";
import { versionOf } from "../../../src/metadata/commands/features.ts";
import { nodeName, StateFixture, summaryOf } from "../../metadata/state-fixture.ts";
import { namedStream } from "../objects/data-object-fixtures.ts";
import { MergeBench, named, SMALL, started } from "./merge-fixture.ts";

const [HOLDER, PEER] = [nodeName(1), nodeName(2)];
const LARGE_BYTES = 1000;

describe("a node's share of merging", () => {
  /** The peer owns one stream, and has written one object of each kind. */
  function cluster() {
    const fixture = new StateFixture();
    fixture.register(HOLDER);
    const streamId = fixture.register(PEER).firstStreamId;
    fixture.create(PEER, streamId, "busy");
    fixture.state.putCounters({ commandVersion: versionOf("compression") });
    const [large = 0, small = 0, merged = 0, dedicated = 0] = fixture.prepare(PEER, 4);
    const objectOf = (objectId: number, level: number, sizeBytes: number) => ({
      ...summaryOf(objectId, streamId, streamId, level),
      sizeBytes,
    });
    const objects = [
      objectOf(large, 0, LARGE_BYTES),
      objectOf(small, 0, LARGE_BYTES - 1),
      objectOf(merged, 1, LARGE_BYTES),
      objectOf(dedicated, DEDICATED_LEVEL, LARGE_BYTES),
    ];
    fixture.run(PEER, { type: "commit", wal: PEER, from: 0, to: 1, objects, closedStreams: [] });
    const shareOf = (node: RegistrationName) => {
      const share = new MergeShare(fixture.state, node, node === HOLDER, LARGE_BYTES);
      return { objectIds: Array.from(share.sharedObjects(), ({ objectId }) => objectId).sort(), streamIds: [...share.streamIds()] };
    };
    return { fixture, streamId, large, small, merged, shareOf };
  }

  test("is its large uploads and its own streams, and the lease holder has the rest", () => {
    const { streamId, large, small, merged, shareOf } = cluster();
    expect(shareOf(PEER)).toEqual({ objectIds: [large], streamIds: [streamId] });
    expect(shareOf(HOLDER)).toEqual({ objectIds: [small, merged], streamIds: [] });
  });

  test("goes to the lease holder once the node is fenced", () => {
    const { fixture, streamId, large, small, merged, shareOf } = cluster();
    fixture.run(HOLDER, { type: "fence", victim: PEER });
    expect(shareOf(PEER)).toEqual({ objectIds: [], streamIds: [] });
    expect(shareOf(HOLDER)).toEqual({ objectIds: [large, small, merged], streamIds: [streamId] });
  });

  test("is merged without the lease", async () => {
    const bench = new MergeBench({ ...SMALL, dedicatedBytesMin: 100 });
    bench.isAllowed = false;
    const streamId = await bench.create();
    for (let at = 0; at < 3; at++) await bench.upload([namedStream(streamId, at * 20, 20)]);
    await (await started(bench)).stop();
    expect(bench.live()).toMatchObject([{ summary: { level: DEDICATED_LEVEL } }]);
    expect(await bench.read(streamId, 0, 60)).toEqual(named(streamId, 0, 60));
  });
});
