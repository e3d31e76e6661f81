/** The classification of each kind of key. */
import { describe, expect, test } from "bun:test";
import type { RegistrationName } from "../../../src/domain/identity/registration.ts";
import { classifyKey } from "../../../src/engine/scrub/classify-key.ts";
import { TOMBSTONE_BYTES } from "../../../src/engine/wal/segment-format.ts";
import type { Command } from "../../../src/metadata/commands/command.ts";
import { DirectMetadata } from "../../support/direct-metadata.ts";
import { ManualClock } from "../../support/manual-clock.ts";

const FIRST = { nodeId: 1, nodeEpoch: 10 };
const SECOND = { nodeId: 1, nodeEpoch: 11 };
const RANDOM = "00112233445566aa";
const SEGMENT_BYTES = 900;

/** Node 1 is in its second incarnation and the first has ended. Objects 1 to 4 are prepared, live, destroyed and removed. */
async function makeMetadata(): Promise<DirectMetadata> {
  const metadata = new DirectMetadata(new ManualClock());
  const apply = async (command: Command) => expect(await metadata.propose(command).outcome).toMatchObject({ applied: true });
  metadata.register(FIRST);
  metadata.register(SECOND);
  await apply({ type: "end", victim: FIRST, lastNumber: 0, successor: SECOND });
  await apply({ type: "prepare_objects", randoms: [RANDOM, RANDOM, RANDOM, RANDOM], expiresAtMs: 1 });
  await apply({ type: "commit", wal: SECOND, from: 0, to: 1, objects: [summaryOf(2)], closedStreams: [] });
  await apply({ type: "destroy_objects", objectIds: [3, 4] });
  await apply({ type: "remove_objects", objectIds: [4] });
  return metadata;
}

function summaryOf(objectId: number) {
  const position = { streamId: 1, offset: 0 };
  return { objectId, level: 0, sizeBytes: 100, streamCount: 1, recordCount: 1, first: position, last: position };
}

function segmentKey({ nodeId, nodeEpoch }: RegistrationName, number = 1): string {
  return `c/wal/${nodeId}/${nodeEpoch}/${String(number).padStart(16, "0")}`;
}

describe.each([
  ["a prepared object", `c/data/${RANDOM}/1`, 5, { kind: "known" }],
  ["a live object", `c/data/${RANDOM}/2`, 5, { kind: "live" }],
  ["a destroyed object", `c/data/${RANDOM}/3`, 5, { kind: "known" }],
  ["a removed object that a late write recreated", `c/data/${RANDOM}/4`, 5, { kind: "orphan", reason: "removed_object" }],
  ["an object id that was never allocated", `c/data/${RANDOM}/5`, 5, { kind: "unexplained", reason: "unknown_object" }],
  ["a live id with another random part", "c/data/ffffffffffffffff/2", 5, { kind: "unexplained", reason: "unknown_object" }],
  ["an id with a leading zero", `c/data/${RANDOM}/02`, 5, { kind: "unexplained", reason: "unknown_kind" }],
  ["a malformed object key", "c/data/notes.txt", 5, { kind: "unexplained", reason: "unknown_kind" }],
  ["a segment of the current incarnation", segmentKey(SECOND), SEGMENT_BYTES, { kind: "known" }],
  ["a segment of an ended incarnation", segmentKey(FIRST), SEGMENT_BYTES, { kind: "orphan", reason: "ended_wal" }],
  ["a tombstone of an ended incarnation", segmentKey(FIRST, 2), TOMBSTONE_BYTES, { kind: "known" }],
  [
    "a segment of a later incarnation",
    segmentKey({ nodeId: 1, nodeEpoch: 12 }),
    SEGMENT_BYTES,
    { kind: "unexplained", reason: "unknown_registration" },
  ],
  [
    "a segment of another node",
    segmentKey({ nodeId: -7, nodeEpoch: 1 }),
    SEGMENT_BYTES,
    { kind: "unexplained", reason: "unknown_registration" },
  ],
  ["a malformed segment key", "c/wal/1/10/1", SEGMENT_BYTES, { kind: "unexplained", reason: "unknown_kind" }],
  ["a node marker", "c/node/1", 5, { kind: "known" }],
  ["a fence notice", "c/fence/1/10", 5, { kind: "known" }],
  ["a marker", "c/marker/0000000000000004", 5, { kind: "known" }],
  ["a part of the mirror", "c/mirror/log/1", 5, { kind: "known" }],
  ["a probe", "c/probe/1", 5, { kind: "known" }],
  ["a key of a later version", "c/topics/1", 5, { kind: "unexplained", reason: "unknown_kind" }],
] as const)("%s", (_, key, sizeBytes, expected) => {
  test(`is ${expected.kind}`, async () => {
    expect(classifyKey("c", key, sizeBytes, (await makeMetadata()).view)).toMatchObject(expected);
  });
});

test("ids that a restore skipped count as allocated", async () => {
  const metadata = await makeMetadata();
  await metadata.propose({ type: "raise_ids", nextStreamId: 1, nextObjectId: 100 }).outcome;
  expect(classifyKey("c", `c/data/${RANDOM}/99`, 5, metadata.view)).toMatchObject({ kind: "orphan" });
  expect(classifyKey("c", `c/data/${RANDOM}/100`, 5, metadata.view)).toMatchObject({ kind: "unexplained" });
});
