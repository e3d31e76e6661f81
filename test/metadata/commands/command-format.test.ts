import { expect, test } from "bun:test";
import { CHECKSUM_BYTES, checksum64 } from "../../../src/lib/checksum.ts";
import { isPicoError } from "../../../src/lib/errors.ts";
import type { Command } from "../../../src/metadata/commands/command.ts";
import { decodeBatch, encodeBatch, encodeCommand, storedTypeOf } from "../../../src/metadata/commands/command-format.ts";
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
  [{ type: "compact", inputs: [1, 2], outputs: [] }, "2202010200"],
  [{ type: "destroy_objects", objectIds: [1] }, "230101"],
  [{ type: "remove_objects", objectIds: [1] }, "240101"],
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

for (const [command, bytes] of golden) {
  test(`${command.type} matches its golden bytes`, () => {
    expect(encodeCommand(command).toHex()).toBe(bytes);
  });
}

test("a batch with every command type round-trips", () => {
  const commands = golden.map(([command]) => command);
  expect(decodeBatch(payloadOf(commands), "row 1")).toEqual({ version: 3, commands });
});

test("a batch requires only the highest version among its commands, so older builds can read the other batches", () => {
  const hold: Command = { type: "hold_removal", untilMs: null };
  expect(decodeBatch(payloadOf([hold]), "row 1")).toEqual({ version: 2, commands: [hold] });
  const newer = new Map(
    Object.entries({
      hold_removal: 2,
      raise_ids: 2,
      hand_over_stream: 3,
      create_stream_with_retention: 3,
      set_retention: 3,
      trim_for_retention: 3,
    }),
  );
  for (const [command] of golden) expect(payloadOf([command])[0]).toBe(newer.get(storedTypeOf(command)) ?? 1);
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
