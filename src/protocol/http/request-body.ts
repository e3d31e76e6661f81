/**
 * Reading of request bodies. A body is taken whole or not at all: too large, it is refused before a byte
 * is read where `Content-Length` says so and while counting where nothing does; cut short, its promise
 * rejects, and nothing of what had arrived is used.
 *
 * Bodies share a bound over all connections of the node, from their first byte until their requests are answered: these
 * may wait long, for a store that hangs. The room for what has come counts, so that whoever announces much and sends nothing
 * takes none from others. A small body is cheaper to take at once and counts with its length from the start, but such lengths
 * have a part of the bound and no more: where that is taken, small bodies are read like the large ones.
 *
 * The runtime cuts an upload that brings less than 16 KiB a second while the idle limit passes. Here the limit begins anew for a sixteenth of
 * that: clients on poor lines get through, and whoever keeps room has to go on sending.
 */
import { EMPTY_BYTES } from "../../lib/bytes.ts";
import { PicoError, unavailable } from "../../lib/errors.ts";
import { KIB, REQUEST_BODIES_BYTES_MAX } from "../../lib/limits.ts";
import type { MaybePromise } from "../../streams/stream-service.ts";
import { parseStrictU64 } from "../wire/integers.ts";
import type { Exchange } from "./exchange.ts";
import { IDLE_SECONDS } from "./listener.ts";

/** Such a body comes in a few packets. */
const SMALL_BYTES_MAX = 64 * KIB;

/** A second, of a body that is still coming. */
const UPLOAD_BYTES_MIN = KIB;

/** Part of the bound that lengths may take of which nothing has come. */
const ANNOUNCED_SHARE = 1 / 4;

/** A body that is passed on. */
export interface BodyPieces {
  /** Null: its end tells. */
  readonly length: number | null;
  readonly pieces: AsyncGenerator<Uint8Array>;
}

/** All of one node whose requests are not answered yet. */
export class RequestBodies {
  /** Of one body. */
  readonly #bytesMax: number;
  readonly #bytesInFlightMax: number;
  readonly #idleSeconds: number;
  #bytesInFlight = 0;
  /** Of them, those that count with the lengths of small bodies. */
  #bytesAnnounced = 0;

  /** `idleSeconds`: as of the listener. */
  constructor(bytesMax: number, bytesInFlightMax = REQUEST_BODIES_BYTES_MAX, idleSeconds = IDLE_SECONDS) {
    this.#bytesMax = bytesMax;
    this.#bytesInFlightMax = bytesInFlightMax;
    this.#idleSeconds = idleSeconds;
  }

  get bytesInFlight(): number {
    return this.#bytesInFlight;
  }

  /**
   * The whole body, which is the exchange's from then on, and counts until `dropBody`. Throws `payload_too_large`,
   * `unavailable` while the node has too much at once, and `bad_request` for an encoding that would have to be undone.
   */
  read(exchange: Exchange): MaybePromise<Uint8Array> {
    if (exchange.body !== null) return exchange.body;
    const length = this.#checkedLength(exchange);
    if (length === 0) return EMPTY_BYTES;
    if (length !== null && this.#mayAnnounce(length)) return this.#readAtOnce(exchange, length);
    // Asking for `body` makes a stream of it, which costs more than most bodies: not on the way above.
    const { body } = exchange.request;
    return body === null ? EMPTY_BYTES : this.#readCounted(exchange, body, length);
  }

  /**
   * The body as it comes, for whoever passes it on: a small one at once, of a large one a piece at a time, each of which
   * counts until the next is asked for. Throws as `read`, at once and later.
   */
  pieces(exchange: Exchange): BodyPieces | null {
    const { body, request, method } = exchange;
    // The runtime takes no body of the first two, whatever they announce, and the owner acts on the head of the third alone.
    if (method === "GET" || method === "HEAD" || method === "DELETE") return null;
    if (body !== null) return body.length === 0 ? null : { length: body.length, pieces: once(body) };
    const length = this.#checkedLength(exchange);
    if (length === 0) return null;
    if (length !== null && this.#mayAnnounce(length)) return { length, pieces: this.#onePiece(exchange, length) };
    return request.body === null ? null : { length, pieces: this.#countedPieces(exchange, request.body) };
  }

  /** Null where the request does not say. Throws where the body is not to be read. */
  #checkedLength({ headers }: Exchange): number | null {
    const encoding = headers["content-encoding"];
    if (encoding !== undefined && encoding !== "" && encoding.toLowerCase() !== "identity") {
      throw new PicoError("bad_request", "header Content-Encoding: bodies are stored as sent; send this one uncompressed", {
        what: "content-encoding",
      });
    }
    // The HTTP layer hands over the body, then answers 400 to the trailers by itself: the append would be told as refused.
    if (headers.trailer !== undefined && headers.trailer !== "") {
      throw new PicoError("bad_request", "header Trailer: fields behind the body are not taken; send the body without them", {
        what: "trailer",
      });
    }
    return this.#lengthOf(headers["content-length"]);
  }

  #mayAnnounce(length: number): boolean {
    return length <= SMALL_BYTES_MAX && this.#bytesAnnounced + length <= this.#bytesInFlightMax * ANNOUNCED_SHARE;
  }

  /** Null where the request does not say. */
  #lengthOf(text: string | undefined): number | null {
    if (text === undefined) return null;
    const length = parseStrictU64(text);
    if (length === null) throw new PicoError("bad_request", "header Content-Length is not a number", { what: "content-length" });
    if (length > BigInt(this.#bytesMax)) throw tooLarge(this.#bytesMax, Number(length));
    return Number(length);
  }

  #readAtOnce(exchange: Exchange, length: number): Promise<Uint8Array> {
    this.#take(length);
    this.#bytesAnnounced += length;
    exchange.releaseBody = () => {
      this.#bytesInFlight -= length;
    };
    // Not by `finally`, which makes three more promises.
    return exchange.request.bytes().then(
      (bytes) => {
        this.#bytesAnnounced -= length;
        exchange.body = bytes;
        return bytes;
      },
      (error: unknown) => {
        this.#bytesAnnounced -= length;
        throw error;
      },
    );
  }

  async *#onePiece(exchange: Exchange, length: number): AsyncGenerator<Uint8Array> {
    yield await this.#readAtOnce(exchange, length);
  }

  async *#countedPieces(exchange: Exchange, body: ReadableStream<Uint8Array>): AsyncGenerator<Uint8Array> {
    let size = 0;
    for await (const piece of this.#coming(exchange, body)) {
      size += piece.length;
      if (size > this.#bytesMax) throw tooLarge(this.#bytesMax, size);
      this.#take(piece.length);
      try {
        yield piece;
      } finally {
        this.#bytesInFlight -= piece.length;
      }
    }
  }

  /** The body as it comes, in the time that it needs. */
  async *#coming({ request, server }: Exchange, body: ReadableStream<Uint8Array>): AsyncGenerator<Uint8Array> {
    let size = 0;
    for await (const piece of body) {
      size += piece.length;
      if (size >= this.#idleSeconds * UPLOAD_BYTES_MIN) {
        server?.timeout(request, this.#idleSeconds);
        size = 0;
      }
      yield piece;
    }
  }

  /** Pieces are copied at once: kept as they are, one of a single byte would take a hundred times what it counts. */
  async #readCounted(exchange: Exchange, body: ReadableStream<Uint8Array>, length: number | null): Promise<Uint8Array> {
    let room = EMPTY_BYTES;
    let size = 0;
    exchange.releaseBody = () => {
      this.#bytesInFlight -= room.length;
    };
    for await (const piece of this.#coming(exchange, body)) {
      const end = size + piece.length;
      if (end > this.#bytesMax) throw tooLarge(this.#bytesMax, end);
      if (end > room.length) {
        const roomBytes = Math.max(end, Math.min(room.length * 2, length ?? this.#bytesMax));
        this.#take(roomBytes - room.length);
        const larger = new Uint8Array(roomBytes);
        larger.set(room);
        room = larger;
      }
      room.set(piece, size);
      size = end;
    }
    exchange.body = room.subarray(0, size);
    return exchange.body;
  }

  #take(count: number): void {
    if (this.#bytesInFlight + count > this.#bytesInFlightMax) {
      throw unavailable(`${this.#bytesInFlight} bytes of request bodies wait for their answers, the limit is ${this.#bytesInFlightMax}`);
    }
    this.#bytesInFlight += count;
  }
}

async function* once(body: Uint8Array): AsyncGenerator<Uint8Array> {
  yield body;
}

function tooLarge(limit: number, size: number): PicoError {
  return new PicoError(
    "payload_too_large",
    `request body has ${size} bytes or more, the limit is ${limit}; send less at a time or raise --max-request-size`,
    { limit, size },
  );
}
