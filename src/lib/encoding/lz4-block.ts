/**
 * Decodes one LZ4 block, which Kafka's frames and Parquet's pages both hold. The decoder is `wasm/lz4-block.wat`.
 *
 * Invariant: the result depends only on the arguments, although all calls share the module's memory, and that is never cleared.
 */
import { EMPTY_BYTES } from "../bytes.ts";
import { MIB } from "../units.ts";
import { LZ4_BLOCK_SCALAR, LZ4_BLOCK_SIMD } from "../wasm/binaries.ts";
import { WasmModule } from "../wasm/wasm-module.ts";

/** The longest distance of a match. */
const HISTORY_BYTES_MAX = 65_535;
/** One more byte of a match's length adds at most this much output. */
const EXPANSION_MAX = 255;
/** The decoder reads and writes this far beyond its input and its output. */
const SPARE_BYTES = 128;
/** Keeps the decoder's addresses within signed 32-bit integers. */
const MEMORY_BYTES_MAX = 2047 * MIB;

interface Lz4Exports {
  decode(input: number, inputEnd: number, window: number, output: number, outputEnd: number): [end: number, hasRegularEnd: number];
}

export interface DecodedBlock {
  /** A view of the decoder's memory. Copy it at once, because the next call overwrites it, perhaps with another client's bytes. */
  readonly borrowedBytes: Uint8Array;
  /**
   * Whether the block keeps the format's rules for its end, which other decoders need: the last five bytes are literals,
   * and the last match starts at least twelve bytes before the end.
   */
  readonly hasRegularEnd: boolean;
}

/** Loaded on first use. */
let decoder: WasmModule<Lz4Exports> | undefined;

/** Returns null if the block is malformed, or decodes to more than `bytesMax`. Matches may reach back into `history`. */
export function decodeLz4Block(block: Uint8Array, bytesMax: number, history: Uint8Array = EMPTY_BYTES): DecodedBlock | null {
  // The memory holds the block, spare bytes, the end of the history, the output, and spare bytes.
  const historyBytes = Math.min(history.length, HISTORY_BYTES_MAX);
  const windowAt = block.length + SPARE_BYTES;
  const outputAt = windowAt + historyBytes;
  const outputEnd = outputAt + Math.min(bytesMax, block.length * EXPANSION_MAX);
  if (outputEnd > MEMORY_BYTES_MAX) {
    throw new RangeError(`an LZ4 block and its output take ${outputEnd} bytes, the limit is ${MEMORY_BYTES_MAX}; write smaller blocks`);
  }

  decoder ??= new WasmModule(WasmModule.isSupported(LZ4_BLOCK_SIMD) ? LZ4_BLOCK_SIMD : LZ4_BLOCK_SCALAR);
  decoder.reserve(outputEnd + SPARE_BYTES);
  const { heap, exports } = decoder;
  heap.set(block);
  if (historyBytes > 0) heap.set(history.subarray(-historyBytes), windowAt);
  const [end, hasRegularEnd] = exports.decode(0, block.length, windowAt, outputAt, outputEnd);
  return end < 0 ? null : { borrowedBytes: heap.subarray(outputAt, end), hasRegularEnd: hasRegularEnd === 1 };
}
