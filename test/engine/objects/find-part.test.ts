import { expect, test } from "bun:test";
import { BlockSectionWriter } from "../../../src/engine/objects/block-section-writer.ts";
import { findPart } from "../../../src/engine/objects/format.ts";
import { ByteWriter } from "../../../src/lib/bytes.ts";

const range = (count: number) => Array.from({ length: count }, (_, at) => at);

test.each([
  ["a single id", [5]],
  ["two ids", [5, 7]],
  ["consecutive ids", range(200).map((at) => at + 1)],
  ["ids with growing gaps", range(50).map((at) => 2 ** at + 1)],
  ["distant clusters of ids", range(300).map((at) => Math.floor(at / 100) * 2 ** 40 + at * 3 + 1)],
])("finds exactly the parts of a block with %s", (_, streamIds) => {
  const section = new BlockSectionWriter(new ByteWriter());
  for (const streamId of streamIds) {
    section.startPart(streamId, 0);
    section.out.u8(0);
  }
  section.endBlock();
  const probed = streamIds.flatMap((streamId) => [streamId - 1, streamId, streamId + 1]);
  const found = probed.map((streamId) => findPart(section.out.written(), streamId, "block")?.start ?? -1);
  expect(found).toEqual(probed.map((streamId) => streamIds.indexOf(streamId)));
});
