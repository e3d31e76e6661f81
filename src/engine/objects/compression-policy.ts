/** Decides whether an upload or a merge compresses its blocks. */
import { KIB } from "../../lib/units.ts";
import { supports } from "../../metadata/commands/features.ts";
import type { FeatureSource } from "../../metadata/log/enable-feature.ts";
import { tryEnableFeature } from "../../metadata/log/enable-feature.ts";
import { type BlockCodec, type BlockCompressor, inlineCodec } from "./block-codec.ts";

/** Opening the gate keeps older nodes out for good, which is not worth it for less than this. */
const GATE_OPENING_BYTES_MIN = 16 * KIB;

/** Returns the compressor for about `bytes` of records, or null while older nodes may have to read them. May wait for the database. */
export async function compressorFor(
  metadata: FeatureSource,
  bytes: number,
  codec: BlockCodec = inlineCodec,
): Promise<BlockCompressor | null> {
  if (bytes >= GATE_OPENING_BYTES_MIN) await tryEnableFeature(metadata, "compression");
  return supports(metadata.view, "compression") ? codec : null;
}
