/**
 * Reads request bodies. A body is accepted whole or not at all. An oversized body is rejected before reading if it has a
 * `Content-Length`, and otherwise while reading. If an upload is cut short, the read rejects and nothing that arrived is used.
 *
 * All bodies on a node share one memory budget, from their first byte until their response, which can take long if the store
 * hangs. A body is charged for the buffer that it has needed so far, so a client that declares a large body and sends nothing
 * takes no budget from others. A small body is cheaper to read in one call and is charged its declared length up front.
 * Declared lengths may use only a share of the budget; beyond that, small bodies are read like large ones. Each token gets only a
 * fair share of it.
 *
 * A compressed body is forwarded as it came, and decoded by the node that serves it. From then on the request looks as if it had been
 * sent uncompressed, so the size limit, the budget and the token's limits apply to the decoded bytes.
 *
 * A large append waits for a full upload backlog before it is parsed. Parsing and rejecting the retries of many clients would otherwise
 * take nearly all of the event loop, and starve the upload that makes room for them. A small append or job waits in the same line, or
 * Kafka's producers, which also wait, would take all the room that an upload makes.
 *
 * The runtime aborts an upload that averages less than 16 KiB/s over the idle timeout. This file restarts the timeout at 1
 * KiB/s, so that clients on slow links succeed, while a client that holds budget must keep sending.
 */

import { AMPLE_BUDGETS } from "../../../domain/memory/memory-budgets.ts";
import type { GarbageMeter } from "../../../domain/memory/memory-governor.ts";
import type { Engine } from "../../../engine/engine.ts";
import type { MaybePromise } from "../../../lib/async/maybe-promise.ts";
import { EMPTY_BYTES } from "../../../lib/bytes.ts";
import { PicoError, unavailable } from "../../../lib/errors.ts";
import { FairShares, type Holder } from "../../../lib/fair-shares.ts";
import { freeBuffer } from "../../../lib/memory.ts";
import { KIB } from "../../../lib/units.ts";
import { parseStrictSize } from "../../../wire/integers.ts";
import { dropBody, type Exchange, holderOf, releaseUnreadBody } from "./exchange.ts";
import { IDLE_SECONDS } from "./listener.ts";
import { type ContentEncoding, contentEncodingOf, RequestDecoder } from "./request-decoder.ts";

/** Settlements and commits may exceed the budget by this share, so that a flood of appends does not stop consumers. */
const SETTLE_RESERVE_SHARE = 1 / 8;
/**
 * What Kafka's connections hold counts against HTTP requests only up to this share. Those connections wait for room, and may exceed the
 * budget. A crowd of them would therefore keep it full for minutes, and every HTTP request with a body would be refused.
 */
const KAFKA_SHARE_MAX = 3 / 4;
/**
 * A settlement or a heartbeat of this size is accepted however full the budget is, so that no crowd can keep it out. It has
 * arrived with its headers, which may be larger.
 */
const URGENT_BYTES_MAX = 4 * KIB;
/** A body of this size arrives in a few packets. */
const SMALL_BYTES_MAX = 64 * KIB;

/** The minimum upload rate, in bytes per second. */
const UPLOAD_BYTES_PER_SECOND_MIN = KIB;

/** The share of the budget that may be reserved for declared bodies that have not arrived yet. */
const DECLARED_SHARE = 1 / 4;

/** Bodies that are only forwarded are kept in memory while no more than this share of the budget is in use. */
const KEPT_SHARE = 1 / 2;

/** A body is decoded, and waits for the upload backlog, only if it is read to be served. */
type Purpose = "serve" | "keep";

/** A request body to forward. */
export interface BodyChunks {
  /** Null if the length is not known in advance. */
  readonly length: number | null;
  readonly chunks: AsyncGenerator<Uint8Array>;
}

export interface RequestBodiesOptions {
  /** @default that of `AMPLE_BUDGETS` */
  readonly bytesInFlightMax?: number | undefined;
  /** The listener's idle timeout. @default IDLE_SECONDS */
  readonly idleSeconds?: number;
  /** Told of the large bodies of failed requests. */
  readonly memory?: GarbageMeter | undefined;
  /** What the refusal of an oversized body advises. @default to send less, to use a payload, or to raise `--max-request-size` */
  readonly tooLargeRemedy?: string;
  /** @default no append waits */
  readonly engine?: Pick<Engine, "waitForBacklog"> | undefined;
}

/** Reads and accounts for the bodies of all requests in flight on one node. */
export class RequestBodies {
  /** The size limit for one body. */
  readonly bytesMax: number;
  readonly #bytesInFlightMax: number;
  readonly #idleSeconds: number;
  readonly #memory: GarbageMeter | undefined;
  readonly #engine: RequestBodiesOptions["engine"];
  readonly #tooLargeRemedy: string;
  readonly #decoder = new RequestDecoder();
  readonly #shares = new FairShares();
  #httpBytes = 0;
  readonly #kafkaShares = new FairShares();
  #kafkaBytes = 0;
  /** The part of `#httpBytes` that is reserved for small bodies that have not arrived yet. */
  #bytesDeclared = 0;
  /** The declared lengths of the bodies that `keepIfRoom` is reading. */
  #bytesBeingKept = 0;

  constructor(
    bytesMax: number,
    {
      bytesInFlightMax = AMPLE_BUDGETS.requestBodiesBytes,
      idleSeconds = IDLE_SECONDS,
      memory,
      engine,
      tooLargeRemedy = "send less at a time, upload a large body as a payload, or raise --max-request-size",
    }: RequestBodiesOptions = {},
  ) {
    this.bytesMax = bytesMax;
    this.#bytesInFlightMax = bytesInFlightMax;
    this.#idleSeconds = idleSeconds;
    this.#memory = memory;
    this.#engine = engine;
    this.#tooLargeRemedy = tooLargeRemedy;
  }

  get bytesInFlight(): number {
    return this.#httpBytes + this.#kafkaBytes;
  }

  /** Whether the budget, or the holder's share of it, is used up. */
  isFull(holder: Holder | null): boolean {
    const freeBytes = this.#bytesInFlightMax - this.#usedBytes;
    return freeBytes <= 0 || !this.#shares.allows(holder, 0, freeBytes);
  }

  /** Counts bytes that are already in memory, even beyond the budget. A negative count releases them. */
  charge(count: number, holder: Holder | null): void {
    this.#shares.add(holder, count);
    this.#httpBytes += count;
  }

  isFullForKafka(holder: Holder | null): boolean {
    const freeBytes = this.#bytesInFlightMax - this.bytesInFlight;
    return freeBytes <= 0 || !this.#kafkaShares.allows(holder, 0, freeBytes);
  }

  chargeKafka(count: number, holder: Holder | null): void {
    this.#kafkaShares.add(holder, count);
    this.#kafkaBytes += count;
  }

  /** How much of the budget an HTTP request finds in use. */
  get #usedBytes(): number {
    return this.#httpBytes + Math.min(this.#kafkaBytes, this.#bytesInFlightMax * KAFKA_SHARE_MAX);
  }

  /**
   * Reads the whole body and stores it in the exchange. It counts against the budget until `dropBody`. Throws
   * `payload_too_large`, `unavailable` if the budget is exhausted, `unsupported_encoding` or `bad_request` for a body that cannot be decoded, and `unauthenticated` if the
   * token has ended meanwhile. The body may exceed the size limit by `extraBytes`, which lowers the limit if negative.
   */
  read(exchange: Exchange, extraBytes = 0): MaybePromise<Uint8Array> {
    return this.readThen(exchange, (body) => body, extraBytes);
  }

  /** Like `read`, but passes the body to `use`, which saves the caller a promise. */
  readThen<T>(exchange: Exchange, use: (body: Uint8Array) => MaybePromise<T>, extraBytes = 0): MaybePromise<T> {
    return this.#read(exchange, use, extraBytes, "serve");
  }

  /** Like `readThen`, for a route with a limit of its own, at which decoding stops. The caller applies it to an uncompressed body. */
  readSmallThen<T>(exchange: Exchange, decodedBytesMax: number, use: (body: Uint8Array) => MaybePromise<T>): MaybePromise<T> {
    const encoding = decodedBytesMax < this.bytesMax ? contentEncodingOf(exchange.headers) : null;
    if (encoding === null) return this.readThen(exchange, use);
    return this.#readDecoded(exchange, encoding, 0, decodedBytesMax).then((body) => this.#deliver(exchange, body, use, "serve"));
  }

  #read<T>(exchange: Exchange, use: (body: Uint8Array) => MaybePromise<T>, extraBytes: number, purpose: Purpose): MaybePromise<T> {
    const bytesMax = this.bytesMax + extraBytes;
    const encoding = purpose === "serve" ? contentEncodingOf(exchange.headers) : null;
    if (encoding !== null)
      return this.#readDecoded(exchange, encoding, extraBytes).then((body) => this.#deliver(exchange, body, use, purpose));
    if (exchange.body !== null) return use(exchange.body);
    const length = this.#checkedLength(exchange, bytesMax);
    if (length === 0 || (length === null && exchange.request.body === null)) return use(EMPTY_BYTES);
    exchange.isBodyUsed = true;
    releaseUnreadBody(exchange);
    chargeAppend(exchange, length ?? 0);
    if (length !== null && this.#canReserveUpFront(length)) return this.#readWhole(exchange, length, use, purpose);
    // Reading a body that cannot fit would only make garbage, and take the budget from those that can.
    if (length !== null) this.#assertRoom(exchange, length);
    // Accessing `body` creates a stream, which costs more than reading most bodies, so the paths above avoid it.
    const { body } = exchange.request;
    if (body === null) return use(EMPTY_BYTES);
    return this.#readCounted(exchange, body, length, bytesMax).then((bytes) => this.#deliver(exchange, bytes, use, purpose));
  }

  async #readDecoded(exchange: Exchange, encoding: ContentEncoding, extraBytes: number, routeBytesMax?: number): Promise<Uint8Array> {
    const bytes = await this.#read(exchange, (body) => body, extraBytes, "keep");
    if (bytes.length === 0) return bytes;
    const bytesMax = routeBytesMax ?? this.bytesMax + extraBytes;
    const remedy = routeBytesMax === undefined ? this.#tooLargeRemedy : "send less, because this route's limit is fixed";
    const headers: Record<string, string | undefined> = exchange.headers;
    const admit = (sizeBytes: number): void => {
      const chargedBytes = Math.max(sizeBytes, bytes.length);
      chargeAppend(exchange, chargedBytes - bytes.length);
      headers["content-length"] = String(chargedBytes);
      this.#memory?.noteGarbage(sizeBytes + bytes.length);
      if (sizeBytes > bytesMax) throw tooLarge(bytesMax, sizeBytes, `that is its decoded size; ${remedy}`);
      // The budget may not have room for both forms of the largest body. Only the one that is being decoded exceeds it.
      dropBody(exchange);
      this.#reserve(exchange, sizeBytes);
      const holder = holderOf(exchange);
      exchange.releaseBody = () => this.charge(-sizeBytes, holder);
    };
    const body = await this.#decoder.decode({ encoding, bytes, bytesMax, admit, signal: exchange.request.signal });
    delete headers["content-encoding"];
    return body;
  }

  #deliver<T>(exchange: Exchange, body: Uint8Array, use: (body: Uint8Array) => MaybePromise<T>, purpose: Purpose): MaybePromise<T> {
    const smallBytes = body.length <= SMALL_BYTES_MAX ? body.length : undefined;
    const wait = purpose === "serve" && needsBacklogRoom(exchange, body) ? this.#engine?.waitForBacklog(smallBytes) : null;
    return wait instanceof Promise ? wait.then(() => storeAndUse(exchange, body, use)) : storeAndUse(exchange, body, use);
  }

  /** Adds a body that was read before the exchange had its grant to the token's share. Throws `unavailable` if that has no room. */
  assignToGrant(exchange: Exchange): void {
    const { body, releaseBody } = exchange;
    const holder = holderOf(exchange);
    if (holder === null || body === null) return;
    const { length } = body;
    const freeBytes = this.#bytesInFlightMax - this.#usedBytes + length;
    if (!isUrgent(exchange) && !this.#shares.allows(holder, length, freeBytes)) throw shareUsedUp();
    this.#shares.add(holder, length);
    exchange.releaseBody = () => {
      this.#shares.add(holder, -length);
      releaseBody?.();
    };
  }

  /** Reads a body that is about to be forwarded, so that it can be sent again. Leaves it unread if memory is short. Throws as `read` does. */
  async keepIfRoom(exchange: Exchange): Promise<void> {
    if (exchange.isBodyUsed) return;
    const sizeBytes = this.#checkedLength(exchange, Number.MAX_SAFE_INTEGER) ?? SMALL_BYTES_MAX;
    const neededBytes = this.#bytesBeingKept + sizeBytes;
    if (sizeBytes > this.bytesMax || this.#usedBytes + neededBytes > this.#bytesInFlightMax * KEPT_SHARE) return;
    if (!this.#shares.allows(holderOf(exchange), neededBytes, this.#bytesInFlightMax - this.#usedBytes)) return;
    this.#bytesBeingKept += sizeBytes;
    try {
      const { length } = await this.#read(exchange, (body) => body, 0, "keep");
      // It cannot be freed like a stored body, because a socket may still refer to it.
      if (length > SMALL_BYTES_MAX) this.#memory?.noteGarbage(length);
    } finally {
      this.#bytesBeingKept -= sizeBytes;
    }
  }

  /**
   * Returns the body for forwarding. If it is unread, a small one comes whole, and a large one chunk by chunk.
   * Each chunk counts against the budget until
   * the next is requested. Throws the same errors as `read`, either immediately or during iteration.
   */
  chunks(exchange: Exchange): BodyChunks | null {
    const { body, request } = exchange;
    if (body !== null) return body.length === 0 ? null : { length: body.length, chunks: slicesOf(body) };
    const length = this.#checkedLength(exchange, this.bytesMax);
    if (length === 0) return null;
    // The token is charged once the chunks are read, because a request that could not be forwarded may be routed again.
    if (length !== null && this.#canReserveUpFront(length)) return { length, chunks: this.#singleChunk(exchange, length) };
    return request.body === null ? null : { length, chunks: this.#countedChunks(exchange, request.body, length) };
  }

  /** Returns a body that is not held in memory, so neither the size limit nor the budget applies. It is not decoded. */
  stream(exchange: Exchange): BodyChunks {
    const length = this.#checkedLength(exchange, Number.MAX_SAFE_INTEGER);
    const { body } = exchange.request;
    releaseUnreadBody(exchange);
    return { length, chunks: body === null ? singleChunk(EMPTY_BYTES) : this.#receive(exchange, body) };
  }

  /** Returns the declared length, or null if there is none. Throws if the headers rule out reading the body. */
  #checkedLength({ headers }: Exchange, bytesMax: number): number | null {
    const text = headers["content-length"];
    if (text === undefined) return null;
    const length = parseStrictSize(text);
    if (length === null) throw new PicoError("bad_request", "header Content-Length is not a number", { what: "content-length" });
    if (length > bytesMax) throw tooLarge(bytesMax, length, this.#tooLargeRemedy);
    return length;
  }

  #canReserveUpFront(length: number): boolean {
    return length <= SMALL_BYTES_MAX && this.#bytesDeclared + length <= this.#bytesInFlightMax * DECLARED_SHARE;
  }

  #readWhole<T>(exchange: Exchange, length: number, use: (body: Uint8Array) => MaybePromise<T>, purpose: Purpose): Promise<T> {
    this.#reserve(exchange, length);
    this.#bytesDeclared += length;
    const holder = holderOf(exchange);
    exchange.releaseBody = () => this.charge(-length, holder);
    // Avoids `finally`, which creates three more promises.
    return exchange.request.bytes().then(
      (bytes) => {
        this.#bytesDeclared -= length;
        return this.#deliver(exchange, bytes, use, purpose);
      },
      (error: unknown) => {
        this.#bytesDeclared -= length;
        throw error;
      },
    );
  }

  async *#singleChunk(exchange: Exchange, length: number): AsyncGenerator<Uint8Array> {
    exchange.isBodyUsed = true;
    chargeAppend(exchange, length);
    yield await this.#readWhole(exchange, length, (body) => body, "keep");
  }

  async *#countedChunks(exchange: Exchange, body: ReadableStream<Uint8Array>, length: number | null): AsyncGenerator<Uint8Array> {
    chargeAppend(exchange, length ?? 0);
    let size = 0;
    for await (const chunk of this.#receive(exchange, body)) {
      size += chunk.length;
      if (size > this.bytesMax) throw tooLarge(this.bytesMax, size, this.#tooLargeRemedy);
      if (length === null) chargeAppend(exchange, chunk.length);
      this.#reserve(exchange, chunk.length);
      try {
        yield chunk;
      } finally {
        this.charge(-chunk.length, holderOf(exchange));
      }
    }
    releaseUnreadBody(exchange);
  }

  /** Yields chunks as they arrive, and restarts the idle timeout while the upload makes progress. */
  async *#receive(exchange: Exchange, body: ReadableStream<Uint8Array>): AsyncGenerator<Uint8Array> {
    const { request, server } = exchange;
    exchange.isBodyUsed = true;
    let size = 0;
    for await (const chunk of exchange.probedBody ?? body) {
      size += chunk.length;
      if (size >= this.#idleSeconds * UPLOAD_BYTES_PER_SECOND_MIN) {
        server?.timeout(request, this.#idleSeconds);
        size = 0;
      }
      yield chunk;
    }
  }

  /** Copies each chunk into one buffer: a retained one-byte chunk would use a hundred times the memory that it is charged for. */
  async #readCounted(exchange: Exchange, body: ReadableStream<Uint8Array>, length: number | null, bytesMax: number): Promise<Uint8Array> {
    let buffer = EMPTY_BYTES;
    let size = 0;
    // Not `buffer.length`, which becomes 0 if the handler frees the body.
    let reservedBytes = 0;
    const holder = holderOf(exchange);
    exchange.releaseBody = () => {
      this.charge(-reservedBytes, holder);
      // The chunks and the buffer of a rejected body are garbage, and a node that rejects appends has no other traffic.
      if (exchange.error !== undefined) this.#memory?.noteGarbage(size + reservedBytes);
    };
    for await (const chunk of this.#receive(exchange, body)) {
      const end = size + chunk.length;
      if (end > bytesMax) throw tooLarge(bytesMax, end, this.#tooLargeRemedy);
      if (length === null) chargeAppend(exchange, chunk.length);
      if (end > buffer.length) {
        const capacity = Math.max(end, Math.min(buffer.length * 2, length ?? bytesMax));
        this.#reserve(exchange, capacity - buffer.length);
        reservedBytes = capacity;
        const larger = new Uint8Array(capacity);
        larger.set(buffer);
        freeBuffer(buffer);
        buffer = larger;
      }
      buffer.set(chunk, size);
      size = end;
    }
    return buffer.subarray(0, size);
  }

  #reserve(exchange: Exchange, count: number): void {
    this.#assertRoom(exchange, count);
    this.charge(count, holderOf(exchange));
  }

  #assertRoom(exchange: Exchange, count: number): void {
    if (isUrgent(exchange)) return;
    const bytesMax = this.#bytesInFlightMax * (exchange.traffic === "settle" ? 1 + SETTLE_RESERVE_SHARE : 1);
    if (this.#usedBytes + count > bytesMax) {
      throw unavailable(`${this.bytesInFlight} bytes of request bodies are in flight, the limit is ${this.#bytesInFlightMax}`, {
        details: { subcode: "overloaded" },
      });
    }
    if (!this.#shares.allows(holderOf(exchange), count, bytesMax - this.#usedBytes)) throw shareUsedUp();
  }
}

/** A small step or output of a running job does not wait, because its queue may use the backlog's reserve. */
function needsBacklogRoom({ operation, traffic, isJobSend }: Exchange, body: Uint8Array): boolean {
  if (body.length > SMALL_BYTES_MAX) return operation === "append" || traffic === "append";
  return isJobSend || (operation === "append" && traffic !== "settle");
}

function storeAndUse<T>(exchange: Exchange, body: Uint8Array, use: (body: Uint8Array) => MaybePromise<T>): MaybePromise<T> {
  exchange.grant?.checkValid();
  exchange.body = body;
  return use(body);
}

function isUrgent({ traffic, headers }: Exchange): boolean {
  return traffic === "settle" && Number(headers["content-length"]) <= URGENT_BYTES_MAX;
}

/** A declared length is charged before the body arrives, so that concurrent requests cannot all pass the token's limit. */
function chargeAppend({ traffic, grant }: Exchange, bytes: number): void {
  if (traffic === "append") grant?.account.charge("append", bytes);
}

/** If a connection fails before the last slice, the request is known to have had no effect. */
async function* slicesOf(body: Uint8Array): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < body.length; at += SMALL_BYTES_MAX) yield body.subarray(at, at + SMALL_BYTES_MAX);
}

function shareUsedUp(): PicoError {
  return unavailable("the token's request bodies in flight have used up its share of this node's memory", {
    details: { subcode: "overloaded" },
  });
}

function tooLarge(limit: number, size: number, remedy: string): PicoError {
  return new PicoError("payload_too_large", `request body has ${size} bytes or more, the limit is ${limit}; ${remedy}`, { limit, size });
}

export async function* singleChunk(body: Uint8Array): AsyncGenerator<Uint8Array> {
  yield body;
}
