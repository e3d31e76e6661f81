/** Reads an Avro container file that any program has written (https://avro.apache.org/docs/1.12.0/specification/#object-container-files). */
import { inflateRawSync } from "node:zlib";
import { snappyUncompressor } from "hysnappy";
import { utf8Decoder } from "../../../lib/bytes.ts";
import { MIB } from "../../../lib/units.ts";
import { compileAvro } from "../../../services/schemas/avro.ts";
import { BinaryInput, Undecodable } from "../../../services/schemas/binary-input.ts";
import { JsonOutput } from "../../../services/schemas/json-output.ts";

const MAGIC = "Obj\x01";
const SYNC_MARKER_BYTES = 16;
const SNAPPY_CHECKSUM_BYTES = 4;
const RECORD_JSON_BYTES_MAX = 32 * MIB;

type Decompress = (block: Uint8Array) => Uint8Array;

const CODECS: ReadonlyMap<string, Decompress> = new Map<string, Decompress>([
  ["null", (block) => block],
  ["deflate", (block) => inflateRawSync(block)],
  ["zstandard", (block) => Bun.zstdDecompressSync(block)],
  ["snappy", (block) => snappyUncompressor()(block.subarray(0, -SNAPPY_CHECKSUM_BYTES), Number(new BinaryInput(block).varint()))],
]);

/** Yields each record as a JSON value. Throws if the file is damaged. */
export function* avroRecords(bytes: Uint8Array): Generator<unknown, void, undefined> {
  const file = new BinaryInput(bytes);
  if (utf8Decoder.decode(file.take(MAGIC.length)) !== MAGIC) throw new Undecodable("it is not an Avro file");
  const header = readHeader(file);
  const marker = file.take(SYNC_MARKER_BYTES);
  const codec = header.get("avro.codec") ?? "null";
  const decompress = CODECS.get(codec);
  if (decompress === undefined) throw new Undecodable(`the compression ${codec} is not supported`);
  const decoder = compileAvro({ type: "AVRO", text: header.get("avro.schema") ?? "", references: [] })(file);
  const output = new JsonOutput();
  while (file.at < file.end) {
    const count = Number(file.zigzag());
    const block = new BinaryInput(decompress(file.take(file.zigzag())));
    if (Buffer.compare(file.take(SYNC_MARKER_BYTES), marker) !== 0) throw new Undecodable("a block does not end with the file's marker");
    for (let left = count; left > 0; left--) {
      output.begin(RECORD_JSON_BYTES_MAX, null);
      decoder.write(block, output);
      yield JSON.parse(utf8Decoder.decode(output.end()));
    }
  }
}

function readHeader(file: BinaryInput): Map<string, string> {
  const header = new Map<string, string>();
  const readText = (): string => utf8Decoder.decode(file.take(file.zigzag()));
  for (let count = Number(file.zigzag()); count !== 0; count = Number(file.zigzag())) {
    // A negative count is followed by the size of the block.
    if (count < 0) file.zigzag();
    for (let left = Math.abs(count); left > 0; left--) header.set(readText(), readText());
  }
  return header;
}
