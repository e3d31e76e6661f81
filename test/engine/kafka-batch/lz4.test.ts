import { expect, test } from "bun:test";
import { decompressLz4 } from "../../../src/engine/kafka-batch/lz4.ts";
import { runInline } from "../../../src/lib/async/work-queue.ts";
import { KIB, MIB } from "../../../src/lib/units.ts";
import { lz4Frame } from "../../api/kafka/support/batches.ts";
import { encodeBlock, randomBlock } from "../../support/lz4-blocks.ts";
import { decodeByReference, hasRegularEnd } from "../../support/lz4-reference.ts";
import { SeededRandom } from "../../support/seeded-random.ts";

const LINKED = 0x40;
const INDEPENDENT = 0x60;
/** Blocks of up to 256 KiB. */
const SIZE_CODE = 5;

/** A frame of four blocks, and what the reference makes of them. */
function randomFrame(random: SeededRandom, isLinked: boolean) {
  const content = new Uint8Array(MIB);
  const blocks: Uint8Array[] = [];
  let end = 0;
  while (blocks.length < 4) {
    const { block, length } = randomBlock(random, random.pick([0, 100, 5 * KIB, 100 * KIB]), isLinked ? end : 0);
    expect(decodeByReference(block, content, end, end + length, isLinked ? 0 : end)).toBe(end + length);
    blocks.push(block);
    end += length;
  }
  return {
    frame: lz4Frame(blocks, { flags: isLinked ? LINKED : INDEPENDENT, sizeCode: SIZE_CODE }),
    expected: { content: content.subarray(0, end), isPortable: !isLinked && blocks.every(hasRegularEnd) },
  };
}

test("frames that are decompressed in turns, a block at a time, each get their own content", () => {
  const random = new SeededRandom(1);
  const frames = Array.from({ length: 60 }, (_, at) => randomFrame(random, at % 2 === 0));
  const jobs = frames.map(({ frame }, at) => decompressLz4(frame, MIB, at % 3 === 0 ? new Uint8Array(8 * KIB) : undefined));
  for (let block = 0; block < 4; block++) for (const job of jobs) expect(job.next().done).toBe(false);
  expect(jobs.map((job) => job.next().value)).toEqual(frames.map(({ expected }) => expected));
  expect(frames.some(({ expected }) => expected.isPortable)).toBe(true);
});

test.each([LINKED, INDEPENDENT])("with flags %d, a frame cannot copy from the frame that used the buffer before", (flags) => {
  const buffer = new Uint8Array(64 * KIB);
  const secret = lz4Frame([encodeBlock([{ literals: new Uint8Array(10 * KIB).fill(0xa5) }])], { flags });
  const literals = Uint8Array.of(1, 2, 3);
  for (const distance of [0, 7, 20, 200, 5000]) {
    runInline(decompressLz4(secret, MIB, buffer));
    const blocks = [encodeBlock([{ literals }]), encodeBlock([{ literals, match: { distance, length: 100 } }, { literals }])];
    expect(() => runInline(decompressLz4(lz4Frame(blocks, { flags }), MIB, buffer))).toThrow("a block is malformed");
  }
});

test("a block may decode to the size that its frame declares, and no more", () => {
  const literals = Uint8Array.of(1);
  const frameOf = (bytes: number) => lz4Frame([encodeBlock([{ literals, match: { distance: 1, length: bytes - 2 } }, { literals }])]);
  expect(runInline(decompressLz4(frameOf(64 * KIB), MIB)).content).toEqual(new Uint8Array(64 * KIB).fill(1));
  expect(() => runInline(decompressLz4(frameOf(64 * KIB + 1), MIB))).toThrow("a block is malformed");
});
