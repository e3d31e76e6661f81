/**
 * Compresses JSON pages with gzip for clients that accept it. The work runs off the main thread, and yields to everything else: while
 * `RUNNING_MAX` parts are being compressed, new responses go out as they are.
 *
 * Each part of a body is compressed on its own and ends on a byte boundary, so the parts form one gzip stream, and a slow client
 * holds no compressor's state.
 */
import { promisify } from "node:util";
import { constants, crc32, deflateRaw } from "node:zlib";
import { concatBytes } from "../../../lib/bytes.ts";
import { isJsonMime, mimeOf } from "../../../lib/encoding/mime.ts";
import { KIB, MIB } from "../../../lib/units.ts";
import { type Exchange, needsContentLength, type ResponseHeaders } from "./exchange.ts";
import { pacedBody } from "./response-budget.ts";

/** A smaller page arrives in the first few packets anyway. */
const COMPRESSED_BYTES_MIN = 16 * KIB;
/** Compressing a body in one part copies it. */
const COMPRESSED_BYTES_MAX = 8 * MIB;
const RUNNING_MAX = 2;
const DEFLATE_OPTIONS = { level: 2, finishFlush: constants.Z_SYNC_FLUSH, chunkSize: 128 * KIB };
const GZIP_HEADER = Uint8Array.of(0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0xff);
const EMPTY_LAST_BLOCK = [3, 0];
const ACCEPTS_GZIP = /(^|,)\s*gzip\s*(,|$|;\s*q=(1|0\.\d*[1-9]))/i;

type Body = string | Uint8Array<ArrayBuffer> | Blob | ReadableStream<Uint8Array>;

const deflate = promisify(deflateRaw);
/** Counted for the whole process, as the threads are. */
let runningCount = 0;

/** Returns the body of a successful read of a stream or topic, compressed or not, and adds the headers that say which. */
export function compressPage(exchange: Exchange, body: Body, sizeBytes: number, head: ResponseHeaders): Body {
  const hasSize = body instanceof ReadableStream || (sizeBytes >= COMPRESSED_BYTES_MIN && sizeBytes <= COMPRESSED_BYTES_MAX);
  if (!hasSize || !isJsonMime(mimeOf(head["content-type"] ?? ""))) return body;
  const isWanted = ACCEPTS_GZIP.test(exchange.headers["accept-encoding"] ?? "") && !needsContentLength(exchange);
  if (!isWanted || runningCount >= RUNNING_MAX) return body;
  head["content-encoding"] = "gzip";
  head.vary = head.vary === undefined ? "Accept-Encoding" : `${head.vary}, Accept-Encoding`;
  return body instanceof ReadableStream ? gzipStream(body) : gzipWhole(body);
}

function gzipWhole(body: Body): ReadableStream<Uint8Array> {
  const gzip = new GzipParts();
  const compressed = run(async () => concatBytes([await gzip.add(await new Response(body).bytes()), gzip.end()]));
  return new ReadableStream({
    async start(controller) {
      controller.enqueue(await compressed);
      controller.close();
    },
  });
}

function gzipStream(body: ReadableStream<Uint8Array>): ReadableStream<Uint8Array> {
  const gzip = new GzipParts();
  const reader = body.getReader();
  return pacedBody({
    async pull(controller) {
      const { done, value } = await reader.read();
      controller.enqueue(done ? gzip.end() : await run(() => gzip.add(value)));
      if (done) controller.close();
    },
    cancel: (reason) => reader.cancel(reason),
  });
}

function run(compress: () => Promise<Uint8Array>): Promise<Uint8Array> {
  runningCount += 1;
  return compress().finally(() => {
    runningCount -= 1;
  });
}

class GzipParts {
  #checksum = 0;
  #sizeBytes = 0;
  #hasBegun = false;

  async add(part: Uint8Array): Promise<Uint8Array> {
    this.#checksum = crc32(part, this.#checksum);
    this.#sizeBytes += part.length;
    return this.#withHeader(await deflate(part, DEFLATE_OPTIONS));
  }

  end(): Uint8Array {
    const trailer = Buffer.alloc(EMPTY_LAST_BLOCK.length + 8);
    trailer.set(EMPTY_LAST_BLOCK);
    trailer.writeUInt32LE(this.#checksum, EMPTY_LAST_BLOCK.length);
    trailer.writeUInt32LE(this.#sizeBytes % 2 ** 32, EMPTY_LAST_BLOCK.length + 4);
    return this.#withHeader(trailer);
  }

  #withHeader(bytes: Uint8Array): Uint8Array {
    if (this.#hasBegun) return bytes;
    this.#hasBegun = true;
    return concatBytes([GZIP_HEADER, bytes]);
  }
}
