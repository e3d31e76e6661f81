/** Small text files that people write by hand. */

import { concatBytes } from "../../lib/bytes.ts";
import { decodeSavedText } from "../../lib/encoding/saved-text.ts";
import { KIB, MIB } from "../../lib/units.ts";
import type { DataInput } from "./program-process.ts";

const INPUT_BYTES_MAX = 1 * MIB;

/** Decodes UTF-8, or UTF-16 with a byte order mark. Returns null for anything else. */
export function decodeText(bytes: Uint8Array): string | null {
  const text = decodeSavedText(bytes);
  return text.includes("\0") || text.includes("\ufffd") ? null : text;
}

/** Reads standard input to its end. Returns null if it is not text, or longer than 1 MiB. */
export async function readInputText(input: DataInput): Promise<string | null> {
  const bytes = await readToEnd(input, INPUT_BYTES_MAX);
  return bytes === null ? null : decodeText(bytes);
}

/** Returns null if the input is longer than `bytesMax`. */
export async function readToEnd(input: Pick<DataInput, "read">, bytesMax: number): Promise<Uint8Array | null> {
  const chunks: Uint8Array[] = [];
  const buffer = new Uint8Array(64 * KIB);
  for (let size = 0; size <= bytesMax; ) {
    const count = await input.read(buffer);
    if (count === 0) return concatBytes(chunks);
    chunks.push(buffer.slice(0, count));
    size += count;
  }
  return null;
}
