import { expect, test } from "bun:test";
import { SegmentFiles, type SegmentRecord } from "../../../src/cli/export/segment-files.ts";
import { KIB, MIB } from "../../../src/lib/units.ts";
import type { FileFormat } from "../../../src/metadata/commands/file-commands.ts";
import type { FileEncoder } from "../../../src/services/export/formats/encoder.ts";
import { loadEncoder } from "../../../src/services/export/formats/load-encoder.ts";

const MIDNIGHT_MS = Date.parse("2030-02-01");

async function setUp(format: FileFormat, fileBytesTarget: number) {
  const createEncoder = await loadEncoder(format);
  const encoders: FileEncoder[] = [];
  const files = new SegmentFiles(
    { streamName: "/s", streamId: 7, contentType: "text/plain", format, fileBytesTarget },
    { create: async (path) => ({ path, append: async () => {} }) },
    (options) => encoders[encoders.push(createEncoder(options)) - 1] as FileEncoder,
  );
  return { files, encoders };
}

function recordOf(segment: number, offset: number, timestampMs: number, bodyBytes = 1): SegmentRecord {
  return { segment, offset, timestampMs, key: null, headers: [], body: Buffer.alloc(bodyBytes, "a") };
}

test("a file ends at midnight UTC and at its size, separately for each segment", async () => {
  const { files } = await setUp("jsonl", 500 * KIB);
  await files.add([recordOf(0, 0, MIDNIGHT_MS - 1), recordOf(1, 0, MIDNIGHT_MS - 1), recordOf(0, 1, MIDNIGHT_MS)]);
  await files.add([2, 3, 4].map((offset) => recordOf(0, offset, MIDNIGHT_MS, 300 * KIB)));
  await files.finish();
  expect(files.paths.map((path) => path.replace("0".repeat(19), ""))).toEqual([
    "s/date=2030-01-31/export-7-0-0.jsonl",
    "s/date=2030-01-31/export-7-1-0.jsonl",
    "s/date=2030-02-01/export-7-0-1.jsonl",
    "s/date=2030-02-01/export-7-0-4.jsonl",
  ]);
});

test("the encoders of many segments share one memory limit", async () => {
  const { files, encoders } = await setUp("parquet", 128 * MIB);
  await files.add(Array.from({ length: 40 }, (_, segment) => recordOf(segment, 0, MIDNIGHT_MS, MIB)));
  const bufferedBytes = encoders.reduce((sum, encoder) => sum + encoder.bufferedBytes, 0);
  expect(bufferedBytes).toBeWithin(30 * MIB, 32 * MIB);
}, 180_000);
