/** The stored bytes of the commands about files, and of a stream's row with an export. They must never change. */
import { expect, test } from "bun:test";
import { decodeBatch, encodeBatch, encodeCommand } from "../../../src/metadata/commands/command-format.ts";
import { decodeRow, encodeRowValue } from "../../../src/metadata/state/state-format.ts";

const plan = { to: 9, key: "k", format: "jsonl", sizeBytes: 3 } as const;

test.each([
  [{ type: "set_files", scopeId: 7, change: { format: "parquet", intervalMs: 5 } }, "60070101010105"],
  [{ type: "set_files", scopeId: 7, change: { format: null } }, "6007010000"],
  [{ type: "set_files", scopeId: 7, change: {} }, "60070000"],
  [{ type: "flush_files", scopeId: 7 }, "6107"],
  [{ type: "plan_file", streamId: 7, from: 1, plan }, "62070109016b0203"],
  [{ type: "finish_file", streamId: 7, to: 9, flushedIndex: 4 }, "63070904"],
  [{ type: "fail_file", streamId: 7, reason: "x" }, "64070178"],
])("%j", (command, hex) => {
  expect(encodeCommand(command).toHex()).toBe(hex);
  expect(decodeBatch(encodeBatch([Uint8Array.fromHex(hex)]), "test")).toEqual({ version: 5, commands: [command] });
});

test("a stream with an export has a row of version 4", () => {
  const files = { format: "parquet", intervalMs: 5, exportedOffset: 1, fileCount: 2, plan, flushIndex: 4, flushedIndex: 3, error: "x" };
  const settings = { contentType: "t", ttlSeconds: null, expiresAtMs: null };
  const ownership = { streamEpoch: 1, owner: null, deadlineMs: null, transfer: null };
  const entry = {
    streamId: 7,
    name: "/",
    settings,
    createdAtMs: 6,
    ...ownership,
    startOffset: 2,
    isClosed: false,
    fork: null,
    forkCount: 0,
    isDeleted: false,
    files,
  };
  const hex = "04012f01740000060100000200000000000000" + "01010501020109016b02030403010178";
  expect(encodeRowValue({ kind: "stream", entry }).toHex()).toBe(hex);
  expect(decodeRow("s7", Uint8Array.fromHex(hex))).toEqual({ kind: "stream", entry });
});
