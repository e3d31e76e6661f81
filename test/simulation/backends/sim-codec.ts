/** The block codec of a simulated node. Like a thread, it takes a while, and reads its input at some point during that time. */

import { type BlockCodec, inlineCodec } from "../../../src/engine/objects/block-codec.ts";
import { type Clock, sleep } from "../../../src/lib/clock.ts";
import type { Prng } from "../world/prng.ts";
import type { Trace } from "../world/trace.ts";

const DELAY_MS_MAX = 3;

export function simCodec(clock: Clock, prng: Prng, trace: Trace): BlockCodec {
  return {
    compress: async (block) => {
      await sleep(clock, prng.between(0, DELAY_MS_MAX));
      // The simulated records all compress well, and only blocks that do not are read into pooled memory.
      return block.length % 2 === 0 ? block.slice() : inlineCodec.compress(block);
    },
    decompress: async (frame, bytesMax) => {
      trace.count("block decompressed");
      if (prng.chance(0.1)) await sleep(clock, prng.between(0, DELAY_MS_MAX));
      return inlineCodec.decompress(frame, bytesMax);
    },
  };
}
