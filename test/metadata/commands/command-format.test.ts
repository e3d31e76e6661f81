import { expect, test } from "bun:test";
import type { Scope } from "../../../src/domain/auth/scope.ts";
import { CHECKSUM_BYTES, checksum64 } from "../../../src/lib/checksum.ts";
import { isPicoError } from "../../../src/lib/errors.ts";
import type { Command } from "../../../src/metadata/commands/command.ts";
import { decodeBatch, encodeBatch, encodeCommand } from "../../../src/metadata/commands/command-format.ts";
import { COMMAND_VERSION } from "../../../src/metadata/commands/features.ts";

const node = { nodeId: -7, nodeEpoch: 1_760_000_000_000 };
const summary = {
  objectId: 9,
  level: 1,
  sizeBytes: 65_536,
  streamCount: 3,
  recordCount: 300,
  first: { streamId: 1, offset: 0 },
  last: { streamId: 2 ** 40, offset: 299 },
};

/** One command of each type with its permanent encoding, which starts with the type number. */
const golden: readonly (readonly [Command, string])[] = [
  [
    {
      type: "register",
      node,
      addresses: { pico: "http://a:1", durableStreams: null, admin: "http://a:2" },
      wal: { kind: "object", description: "s3://b" },
      slots: 8,
      failoverTimeoutMs: 5000,
      commandVersion: 1,
      replaces: 1_759_000_000_000,
    },
    "01fffffff98080b3c19c33010a687474703a2f2f613a3100010a687474703a2f2f613a32020673333a2f2f62088827010180ecc7e49833",
  ],
  [{ type: "fence", victim: node }, "02fffffff98080b3c19c33"],
  [{ type: "end", victim: node, lastNumber: 300, successor: { nodeId: 1, nodeEpoch: 2 } }, "03fffffff98080b3c19c33ac02010000000102"],
  [{ type: "resize", nodeId: 3, slots: 200 }, "0400000003c801"],
  [{ type: "remove_node", nodeId: 3 }, "0500000003"],
  [{ type: "reserve_ids" }, "06"],
  [{ type: "hold_removal", untilMs: 300 }, "0701ac02"],
  [{ type: "raise_ids", nextStreamId: 300, nextObjectId: 5 }, "08ac0205"],
  [
    {
      type: "create_stream",
      streamId: 2 ** 20 + 1,
      name: "chat/é",
      settings: { contentType: "text/plain", ttlSeconds: 2n ** 64n - 1n, expiresAtMs: null },
      isClosed: true,
      fork: { sourceId: 5, sourceName: "src", offset: 10, requestedOffset: null, requestedSubOffset: 4 },
    },
    "1081804007636861742fc3a90a746578742f706c61696e01ffffffffffffffff00010105037372630a0004",
  ],
  [{ type: "delete_stream", streamId: 1 }, "1101"],
  [{ type: "expire_stream", streamId: 1, deadlineMs: 128 }, "12018001"],
  [{ type: "trim_stream", streamId: 1, startOffset: 5 }, "130105"],
  [{ type: "acquire_stream", streamId: 1 }, "1401"],
  [{ type: "release_stream", streamId: 1, deadlineMs: 7, walNumber: 9 }, "1501010709"],
  [{ type: "start_transfer", streamId: 1, toNodeId: 2, deadlineMs: 3 }, "17010000000203"],
  [{ type: "finish_transfer", streamId: 1 }, "1801"],
  [{ type: "hand_over_stream", streamId: 1, to: node, remainingMs: 7, walNumber: 9 }, "1901fffffff98080b3c19c330709"],
  [
    {
      type: "create_stream",
      streamId: 1,
      name: "a",
      settings: { contentType: "t", ttlSeconds: null, expiresAtMs: null, retention: { ms: 128, bytes: null } },
      isClosed: false,
      fork: null,
    },
    "1a01016101740000000001800100",
  ],
  [{ type: "set_retention", streamId: 1, change: { bytes: 5 } }, "1b0100010105"],
  [{ type: "set_retention", streamId: 1, change: { ms: null } }, "1b01010000"],
  [{ type: "trim_for_retention", streamId: 1, startOffset: 5, retention: { ms: 6, bytes: 7 }, olderThanMs: 8 }, "1c0105010601070108"],
  [{ type: "prepare_objects", randoms: ["00ff00ff00ff00ff"], expiresAtMs: 5 }, "2001103030666630306666303066663030666605"],
  [
    { type: "commit", wal: node, from: 1, to: 2, objects: [summary], closedStreams: [4] },
    "21fffffff98080b3c19c33010201090180800403ac020100808080808020ab020104",
  ],
  [{ type: "merge_objects", inputs: [1, 2], outputs: [] }, "2202010200"],
  [{ type: "destroy_objects", objectIds: [1] }, "230101"],
  [{ type: "remove_objects", objectIds: [1] }, "240101"],
  [
    {
      type: "create_topic",
      name: "/t",
      contentType: "c",
      retention: { ms: 5, bytes: null },
      scaling: { minSegments: 1, maxSegments: 8, splitRecordsPerSec: 9, splitBytesPerSec: 2, splitAfterMs: 3, mergeAfterMs: 4 },
      segments: [{ streamId: 7, owner: { nodeId: 1, nodeEpoch: 1 } }],
    },
    "30022f740163010105000101080902030401070000000101",
  ],
  [{ type: "grow_topic", topicId: 7, fromCount: 2, added: [{ streamId: 9, owner: { nodeId: 1, nodeEpoch: 1 } }] }, "31070201090000000101"],
  [{ type: "configure_topic", topicId: 7, retention: { ms: null }, scaling: { maxSegments: 4 } }, "320701000000010400000000"],
  [{ type: "mark_topic", topicId: 7, mark: "delete" }, "330701"],
  [{ type: "request_reshape", streamIds: [7, 8], reason: "r", isManual: true, deadlineMs: 128 }, "340207080172018001"],
  [{ type: "skip_reshape", action: "merge", streamIds: [7, 8], reason: "r" }, "35010207080172"],
  [
    {
      type: "reshape",
      parents: [{ streamId: 7, finalOffset: 3, lastTimestampMs: 4 }],
      children: [{ streamId: 9, lo: 0, hi: 2 ** 32 }],
      reason: "r",
    },
    "360107030401090080808080100172",
  ],
  [{ type: "close_segment", streamId: 7 }, "3707"],
  [{ type: "remove_segment", streamId: 7 }, "3807"],
  [{ type: "note_payloads", scopeId: 7, period: 128 }, "50078001"],
  [{ type: "close_payloads", scopeId: 7, belowPeriod: 3 }, "510703"],
  [{ type: "mark_payloads_swept", scopeId: 7, belowPeriod: 3 }, "520703"],
  [{ type: "forget_payloads", scopeId: 7 }, "5307"],
  [{ type: "set_files", scopeId: 7, change: { format: "parquet", intervalMs: 5 } }, "60070101010105"],
  [{ type: "set_files", scopeId: 7, change: { format: null } }, "6007010000"],
  [{ type: "set_files", scopeId: 7, change: {} }, "60070000"],
  [{ type: "flush_files", scopeId: 7 }, "6107"],
  [{ type: "plan_file", streamId: 7, from: 1, plan: { to: 9, key: "k", format: "jsonl", sizeBytes: 3 } }, "62070109016b0203"],
  [{ type: "finish_file", streamId: 7, to: 9, flushedIndex: 4 }, "63070904"],
  [{ type: "fail_file", streamId: 7, reason: "x" }, "64070178"],
  [{ type: "skip_file_gap", streamId: 7, from: 1, to: 9 }, "7f070109"],
  [{ type: "set_files", scopeId: 7, change: { format: "iceberg" } }, "960701010300"],
  [{ type: "set_columns", scopeId: 7, columns: [{ name: "a", type: "timestamp", path: "b" }] }, "9707010161050162"],
  [
    { type: "finish_typed_file", streamId: 7, to: 9, flushedIndex: 4, isTable: true, misfits: [{ columnId: 101, count: 2 }] },
    "9807090401016502",
  ],
  [{ type: "commit_table", scopeId: 7, tableId: 5, version: 3, schemaId: 2, lastKey: "k" }, "990705030201016b"],
  [{ type: "flush_table", scopeId: 7 }, "9a07"],
  [{ type: "fail_table", scopeId: 7, reason: null }, "9b0700"],
  [{ type: "forget_table", scopeId: 7, tableId: 5 }, "9c0705"],
  [{ type: "drop_table", scopeId: 7, tableId: 5, directory: "d", noticeId: 9 }, "b9010705016409"],
  [{ type: "set_columns", scopeId: 7, columns: [{ name: "a", type: "decimal(9,2)", path: "b" }] }, "aa070101610709020162"],
  [{ type: "start_backfill", scopeId: 7, columns: [{ name: "a", type: "date", path: "b" }] }, "ab07010161080162"],
  [{ type: "count_backfill", scopeId: 7, backfillId: 2, version: 3, remainingRecords: 9 }, "ac07020309"],
  [
    {
      type: "commit_backfill",
      scopeId: 7,
      tableId: 5,
      version: 3,
      schemaId: 2,
      lastKey: null,
      filled: { backfillId: 2, recordCount: 9, misfits: [] },
    },
    "ad0705030200020900",
  ],
  [{ type: "fail_backfill", scopeId: 7, backfillId: 2, reason: "x" }, "ae07020178"],
  [
    { type: "set_widening_columns", scopeId: 7, columns: [{ name: "a", type: "long", path: "b", autoWiden: true }], isBackfill: false },
    "b4070101610201620100",
  ],
  [
    { type: "fill_columns", scopeId: 7, columns: [{ name: "a", type: "long", path: "b", autoWiden: true }], filledNames: ["a"] },
    "ba0701016102016201010161",
  ],
  [{ type: "widen_columns", scopeId: 7, columns: [{ columnId: 101, from: "long", to: "decimal(38,9)" }] }, "b507016502072609"],
  [{ type: "adopt_column_names", scopeId: 7, schemaId: 2, prefixed: ["a"], columnNames: ["b"] }, "b80702010161010162"],
  [{ type: "stop_widening", scopeId: 7 }, "b707"],
  [{ type: "freeze_column_names", scopeId: 7 }, "b607"],
  [{ type: "set_options", scopeId: 7, options: { keyFormat: "x" }, retention: {} }, "af0701096b6579466f726d61740501780000"],
  [
    {
      type: "create_topic_with_options",
      name: "/",
      contentType: "t",
      retention: null,
      scaling: null,
      segments: [],
      options: { keyFormat: "x" },
    },
    "b0012f0174000000" + "01096b6579466f726d6174050178",
  ],
  [
    {
      type: "create_stream",
      streamId: 7,
      name: "/",
      settings: { contentType: "t", ttlSeconds: null, expiresAtMs: null, options: { keyFormat: "x" } },
      isClosed: false,
      fork: null,
    },
    "b107012f01740000000000" + "01096b6579466f726d6174050178",
  ],
  [{ type: "set_options", scopeId: 7, options: { protected: true }, retention: {} }, "d207010970726f746563746564020000"],
  [
    {
      type: "create_topic_with_options",
      name: "/",
      contentType: "t",
      retention: null,
      scaling: null,
      segments: [],
      options: { protected: true },
    },
    "d3012f0174000000" + "010970726f74656374656402",
  ],
  [
    {
      type: "create_stream",
      streamId: 7,
      name: "/",
      settings: { contentType: "t", ttlSeconds: null, expiresAtMs: null, options: { protected: true } },
      isClosed: false,
      fork: null,
    },
    "d407012f01740000000000" + "010970726f74656374656402",
  ],
  [{ type: "set_options", scopeId: 7, options: { avroBytes: "x" }, retention: {} }, "c80701096176726f42797465730501780000"],
  [
    {
      type: "create_topic_with_options",
      name: "/",
      contentType: "t",
      retention: null,
      scaling: null,
      segments: [],
      options: { avroBytes: "x" },
    },
    "c9012f0174000000" + "01096176726f4279746573050178",
  ],
  [
    {
      type: "create_stream",
      streamId: 7,
      name: "/",
      settings: { contentType: "t", ttlSeconds: null, expiresAtMs: null, options: { schemaContext: "x" } },
      isClosed: false,
      fork: null,
    },
    "ca07012f01740000000000" + "010d736368656d61436f6e74657874050178",
  ],
  [{ type: "mark_topic", topicId: 7, mark: "close" }, "330700"],
  [{ type: "skip_reshape", action: "split", streamIds: [7], reason: "r" }, "350001070172"],
  [
    { type: "issue_token", token: { id: "é", verifier: "ab", scope: { streams: [] } as Scope, issuedBy: "r" } },
    "7002c3a9026162" + "0e7b2273747265616d73223a5b5d7d" + "0172",
  ],
  [{ type: "revoke_token", id: "é", verifier: "ab" }, "7102c3a9026162"],
  [{ type: "enable_token_limits" }, "8c"],
  [{ type: "enable_kafka" }, "09"],
  [{ type: "enable_compression" }, "0a"],
  [{ type: "enable_queues" }, "84"],
  [{ type: "enable_version_10" }, "a0"],
  [{ type: "enable_version_11" }, "c0"],
  [{ type: "enable_version_12" }, "c2"],
  [{ type: "enable_version_13" }, "c3"],
  [{ type: "enable_version_14" }, "c4"],
  [{ type: "enable_version_15" }, "c5"],
  [{ type: "enable_version_16" }, "c6"],
  [{ type: "enable_version_17" }, "c7"],
  [{ type: "enable_version_18" }, "cb"],
  [{ type: "acquire_expired_stream", streamId: 7 }, "c107"],
  [{ type: "end_final_export", streamId: 7, isAbandoned: true }, "dc0701"],
  [{ type: "set_content_type", scopeId: 7, contentType: "t" }, "1d070174"],
  [
    {
      type: "clean_streams",
      cleanings: [
        { streamId: 7, previousBaseId: 8, options: { c: true }, baseId: 9, endOffset: 5, hasDroppedTombstones: false, hasTombstones: true },
      ],
      objects: [],
    },
    "7b01" + "070108" + "01016302" + "09050001" + "00",
  ],
  [
    {
      type: "thin_streams",
      thinnings: [
        {
          streamId: 7,
          previousBaseId: 8,
          options: { c: true },
          queueType: "t",
          queueIds: [3, 4],
          baseId: 9,
          fromOffset: 1,
          endOffset: 5,
          recordCount: 2,
        },
      ],
      objects: [],
    },
    "7c01" + "070108" + "01016302" + "0174" + "020304" + "09010502" + "00",
  ],
  [
    { type: "set_options", scopeId: 7, options: { f: "t", e: 0.5, d: 300, c: true, b: false, a: null }, retention: { ms: 5 } },
    "7807" + "06" + "016100" + "016201" + "016302" + "016403ac02" + "01650403302e35" + "0166050174" + "01010500",
  ],
  [
    {
      type: "create_stream",
      streamId: 7,
      name: "/",
      settings: { contentType: "t", ttlSeconds: null, expiresAtMs: null, options: { c: true } },
      isClosed: false,
      fork: null,
    },
    "7907012f017400000000" + "00" + "01016302",
  ],
  [
    { type: "create_topic_with_options", name: "/", contentType: "t", retention: null, scaling: null, segments: [], options: { c: true } },
    "7a012f0174000000" + "01016302",
  ],
  [
    { type: "start_erasure", scopeId: 7, target: { salt: "s", digests: ["d"], ends: [{ streamId: 7, segmentId: 1, endOffset: 128 }] } },
    "e607" + "0173" + "010164" + "0107018001",
  ],
  [{ type: "confirm_erasure_stage", scopeId: 7, erasureId: 9, stage: "readers" }, "e7070902"],
  [{ type: "report_erasure", scopeId: 7, erasureId: 9, stage: "table", note: "n", isFailing: true }, "e8070903016e01"],
  [{ type: "finish_erasure_stage", scopeId: 7, erasureId: 9, stage: "store" }, "e9070905"],
  [{ type: "advance_erasure", scopeId: 7, erasureId: 9, stage: "records", searchedBelowIndex: 128, recordCount: 3 }, "ea070901800103"],
  [{ type: "lower_erasure_ends", scopeId: 7, erasureId: 9, stage: "payloads", ends: [{ streamId: 7, endOffset: 5 }] }, "eb070904010705"],
  [
    { type: "request_erasure", scopeId: 7, keyCount: 1, target: { salt: "s", digests: ["d"], ends: [] }, holderIds: [8] },
    "ec0701" + "017301016400" + "0108",
  ],
  [{ type: "start_waiting_erasures", scopeId: 7 }, "ed07"],
  [
    {
      type: "follow_erasure",
      scopeId: 7,
      erasureId: 9,
      stage: "readers",
      further: [
        { scopeId: 8, copies: { requestId: 1, ends: [], copiesOf: { requestedAtMs: 5, sources: [], laterTags: [] } } },
        { scopeId: 8, ranges: [{ streamId: 8, from: 1, to: 2 }], dropped: [{ streamId: 6, endOffset: 3 }], dropsDeleted: true },
      ],
      copies: null,
    },
    "ee07090202" + "010802010005000000" + "010803010801020401060305" + "0100" + "00",
  ],
  [
    {
      type: "advance_erasure_requests",
      scopeId: 7,
      erasureId: 9,
      stage: "records",
      findings: [{ requestId: 1, recordCount: 2, payloadPeriod: 3 }],
    },
    "ef070901" + "0101020103",
  ],
  [
    { type: "lower_erasure_request", scopeId: 7, erasureId: 9, stage: "records", requestId: 1, ends: [{ streamId: 7, endOffset: 5 }] },
    "f007090101010705",
  ],
  [{ type: "report_erased_payloads", scopeId: 7, requestIds: [1], failure: "f" }, "f10701010166"],
];

function payloadOf(commands: readonly Command[]): Uint8Array {
  return encodeBatch(commands.map(encodeCommand));
}

/** Appends a valid checksum, so that only the content is wrong. */
function sealed(bytes: readonly number[]): Uint8Array {
  const payload = new Uint8Array(bytes.length + CHECKSUM_BYTES);
  payload.set(bytes);
  new DataView(payload.buffer).setBigUint64(bytes.length, checksum64(payload.subarray(0, bytes.length)));
  return payload;
}

function codeOf(run: () => unknown): string {
  try {
    run();
  } catch (error) {
    return isPicoError(error) ? error.code : "another error";
  }
  return "none";
}

/** The numbers that are only read, each with the one under which the same fields are written now. */
const WRITTEN_NUMBERS: Record<string, string> = {
  "96": "60",
  aa: "97",
  af: "78",
  b0: "7a",
  b1: "79",
  c8: "78",
  c9: "7a",
  ca: "79",
  d2: "78",
  d3: "7a",
  d4: "79",
};

function writtenFormOf(bytes: string): string {
  return bytes.replace(/^../, (number) => WRITTEN_NUMBERS[number] ?? number);
}

for (const [command, bytes] of golden) {
  test(`${command.type} matches its golden bytes`, () => {
    expect(decodeBatch(encodeBatch([Uint8Array.fromHex(bytes)]), "row 1").commands).toEqual([command]);
    expect(encodeCommand(command).toHex()).toBe(writtenFormOf(bytes));
  });
}

test("every type number that can be decoded has golden bytes", () => {
  const isKnown = (number: number) => codeOf(() => decodeBatch(sealed([1, 1, number]), "row 1")) !== "incompatible";
  const known = Array.from({ length: 256 }, (_, number) => number).filter(isKnown);
  expect(new Set(golden.map(([, bytes]) => Number.parseInt(bytes.slice(0, 2), 16)))).toEqual(new Set(known));
});

test("a batch with every command type round-trips", () => {
  const commands = golden.map(([command]) => command);
  expect(decodeBatch(payloadOf(commands), "row 1")).toEqual({ version: COMMAND_VERSION, commands });
});

test("a batch requires only the highest version among its commands, so older builds can read the other batches", () => {
  const hold: Command = { type: "hold_removal", untilMs: null };
  expect(decodeBatch(payloadOf([hold]), "row 1")).toEqual({ version: 2, commands: [hold] });
  // The type numbers of each version after the first.
  const numbersFromVersion2 = [
    [7, 8],
    [25, 26, 27, 28],
    [48, 49, 50, 51, 52, 53, 54, 55, 56],
    [80, 81, 82, 83, 96, 97, 98, 99, 100],
    [112, 113],
    [9],
    [29],
    [10, 120, 121, 122, 123, 127, 132, 140, 150, 151, 152, 153, 154, 155, 156],
    [160, 170, 171, 172, 173, 174, 175, 176, 177],
    [192],
    [193, 194, 200, 201, 202, 210, 211, 212],
    [124, 195, 220],
    [196],
    [197],
    [198],
    [180, 181, 182, 183, 184, 199, 230, 231, 232, 233, 234, 235],
    [185, 186, 203, 236, 237, 238, 239, 240, 241],
  ];
  for (const [command, bytes] of golden) {
    const version = numbersFromVersion2.findIndex((numbers) => numbers.includes(Number.parseInt(bytes.slice(0, 2), 16))) + 2;
    expect([command.type, encodeBatch([Uint8Array.fromHex(bytes)])[0]]).toEqual([command.type, version]);
  }
});

test("the batch framing matches its golden bytes", () => {
  expect(payloadOf([{ type: "reserve_ids" }]).toHex()).toMatch(/^010106[0-9a-f]{16}$/);
});

test("an unknown command type is incompatible, never skipped", () => {
  expect(codeOf(() => decodeBatch(sealed([1, 1, 255]), "row 1"))).toBe("incompatible");
});

test("a newer command version is incompatible", () => {
  expect(codeOf(() => decodeBatch(sealed([COMMAND_VERSION + 1, 0]), "row 1"))).toBe("incompatible");
});

test("a batch with any bit flipped is corrupt", () => {
  const payload = payloadOf(golden.map(([command]) => command));
  for (let bit = 0; bit < payload.length * 8; bit++) {
    const corrupted = payload.slice();
    corrupted[bit >> 3] = (corrupted[bit >> 3] ?? 0) ^ (1 << (bit & 7));
    expect(codeOf(() => decodeBatch(corrupted, "row 1"))).toBe("corrupt");
  }
});

test("a batch truncated at any length is corrupt", () => {
  const payload = payloadOf(golden.map(([command]) => command));
  for (let length = 0; length < payload.length; length++) {
    expect(codeOf(() => decodeBatch(payload.slice(0, length), "row 1"))).toBe("corrupt");
  }
});

test("a list count larger than the remaining bytes is corrupt and allocates nothing", () => {
  expect(codeOf(() => decodeBatch(sealed([1, 0xff, 0xff, 0xff, 0xff, 0x7f]), "row 1"))).toBe("corrupt");
});

test("a batch with trailing bytes is corrupt", () => {
  expect(codeOf(() => decodeBatch(sealed([1, 1, 6, 0]), "row 1"))).toBe("corrupt");
});
