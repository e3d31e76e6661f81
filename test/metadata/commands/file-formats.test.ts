/** The stored bytes of a stream's row with an export. They must never change. */
import { expect, test } from "bun:test";
import { decodeRow, encodeRowValue } from "../../../src/metadata/state/state-format.ts";

const plan = { to: 9, key: "k", format: "jsonl", sizeBytes: 3 } as const;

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
