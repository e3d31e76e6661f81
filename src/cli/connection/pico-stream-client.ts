/** `StreamClient` over the Pico protocol. */

import { isStreamError } from "../../client/core/errors/stream-error.ts";
import type { CreateOptions, From } from "../../client/core/stream/stream-handle.ts";
import { type PartSelector, partPathOf, pathOf, withQuery } from "../../client/core/stream/stream-path.ts";
import { isJsonType } from "../../client/durable-streams/page.ts";
import { requireNumber } from "../../client/http/headers.ts";
import { Transport } from "../../client/http/transport.ts";
import { picoError } from "../../client/pico/errors.ts";
import type { PicoPage } from "../../client/pico/page.ts";
import { PicoStream } from "../../client/pico/stream.ts";
import { PicoTopic } from "../../client/pico/topic.ts";
import type { EnsureOptions, EnsureResult } from "../../client/topic/ensure.ts";
import { OFFSET_MAX } from "../../domain/limits.ts";
import { MIB } from "../../lib/units.ts";
import { PICO_HEADERS } from "../../wire/header-names.ts";
import { invalidFlagValue, type RawValue } from "../framework/flag-values.ts";
import { unsupported } from "../framework/format-error.ts";
import { type ClientSettings, toClientOptions } from "./client-flags.ts";
import { unlessDenied } from "./credential.ts";
import type { OutageNotice } from "./outage-notice.ts";
import type { Decoding, LineOptions, LineProducer, LineTarget, ReadPage, ReadStart, StreamClient, StreamInfo } from "./stream-client.ts";
import { toRecordInput } from "./to-record-input.ts";
import { isTopicError, requireTopic } from "./topic-detection.ts";
import { openTopicLines } from "./topic-lines.ts";
import { appenderOfPath, openWriteOnlyLines } from "./write-only-lines.ts";

/** The page size of reads. */
export const CLI_PAGE_BYTES = 1 * MIB;
/** The size of the append queue: a few requests, so that one can fill while another is in flight. */
export const CLI_QUEUE_BYTES = 4 * MIB;

/** The token may neither read nor inspect the stream. */
const UNKNOWN_TYPE = Symbol("unknown type");

export class PicoStreamClient implements StreamClient {
  /** Does not outlast an outage. */
  readonly #stream: PicoStream;
  /** Retries within the limits of the outage notice. Used for reads and appends, and for the first request of a tail. */
  readonly #retrying: PicoStream;
  /** Retries as `#retrying` does. */
  readonly #transport: Transport;
  readonly #path: string;
  readonly #isPart: boolean;

  constructor(settings: ClientSettings, name: string, notice: OutageNotice | null, part: PartSelector | null) {
    this.#transport = new Transport(toClientOptions(settings, notice), picoError);
    this.#stream = new PicoStream(new Transport(toClientOptions(settings), picoError), name, part);
    this.#retrying = new PicoStream(this.#transport, name, part);
    this.#path = partPathOf(name, part);
    this.#isPart = part !== null;
  }

  async create(options: CreateOptions): Promise<boolean> {
    return (await this.#stream.create(options)).isNew;
  }

  ensure(options: EnsureOptions): Promise<EnsureResult> {
    return this.#stream.ensure(options);
  }

  async head(signal?: AbortSignal): Promise<StreamInfo> {
    const { tail, ...state } = await this.#stream.head(signal === undefined ? {} : { signal });
    return { ...state, next: tail };
  }

  async close(): Promise<string> {
    return String((await this.#stream.close()).next);
  }

  delete(): Promise<boolean> {
    return this.#stream.delete();
  }

  async trim(seq: number): Promise<number> {
    return (await this.#stream.trim(seq)).start;
  }

  read(start: ReadStart, isFollowing: boolean, decode: Decoding = false): AsyncIterable<ReadPage> {
    return this.#retrying.follow({ from: toFrom(start), live: isFollowing ? "long-poll" : "off", bytesMax: CLI_PAGE_BYTES, decode });
  }

  async *tail(isFollowing: boolean, decode: Decoding = false): AsyncIterable<ReadPage> {
    const bytesMax = CLI_PAGE_BYTES;
    let from = (await unlessDenied(this.#retrying.head()))?.tail ?? (await this.#retrying.read({ from: "tail" })).next;
    if (isFollowing) {
      yield* this.#retrying.follow({ from, bytesMax, decode });
      return;
    }
    let streamTag: string | null = null;
    for (;;) {
      const page: PicoPage = await this.#retrying.read({ from, streamTag, wait: true, bytesMax, decode });
      yield page;
      if (page.isUpToDate || page.isEnd || page.next === from) return;
      from = page.next;
      streamTag = page.streamTag;
    }
  }

  async openLines(options: LineOptions): Promise<LineTarget> {
    const topic = new PicoTopic(this.#transport, this.#stream.name);
    const contentType = await this.#readContentType(options.signal).catch(async (error: unknown) => {
      if (isTopicError(error)) return null;
      if (isStreamError(error, "permission_denied")) return this.#inspect(topic, options.signal);
      if ((await requireTopic(error, topic)).kind !== "elastic") throw error;
      throw unsupported(`${topic.name} has segments, which take records only by key; omit --partition`);
    });
    if (contentType === null) return openTopicLines(topic, options);
    const isJson = isJsonType(contentType === UNKNOWN_TYPE ? (options.contentType ?? "") : contentType);
    if (contentType === UNKNOWN_TYPE && !this.#isPart) {
      const appender = appenderOfPath(this.#transport, pathOf(topic.name));
      return { producer: openWriteOnlyLines(this.#transport, appender, options, CLI_QUEUE_BYTES), isJson };
    }
    const records = this.#retrying.producer({
      id: options.producerId,
      isShared: true,
      batchRecordsMax: options.batchRecordsMax,
      queueBytesMax: CLI_QUEUE_BYTES,
      // The command stops at a future time anyway, and only the server knows the limit.
      eventTimeAheadMsMax: Number.POSITIVE_INFINITY,
      signal: options.signal,
      onBatch: ({ start, next }, count) => options.onAck({ count, start, next: start === null ? null : String(next) }),
    });
    const producer: LineProducer = {
      write: (body, key, eventTime) => records.write(toRecordInput(body, key, options.headers, eventTime)),
      flush: () => records.flush(),
      close: () => records.close(),
    };
    return { producer, isJson };
  }

  /** For a token that may not read. Returns the content type, or null for a whole topic. */
  async #inspect(topic: PicoTopic, signal: AbortSignal): Promise<string | null | typeof UNKNOWN_TYPE> {
    const state = await unlessDenied(topic.head({ signal }));
    if (state === null) return UNKNOWN_TYPE;
    return state.kind === "stream" || this.#isPart ? state.contentType : null;
  }

  /** Uses a raw read at the tail, which has the stream's type and no body. A cache may turn HEAD into a read of another type. */
  async #readContentType(signal: AbortSignal): Promise<string> {
    const path = withQuery(this.#path, { seq: "now", format: "raw" });
    const { headers } = await this.#transport.request({ method: "GET", path, isRepeatable: true, signal });
    // Throws for a topic, and if the endpoint speaks another protocol.
    requireNumber(headers, PICO_HEADERS.nextSeq);
    return headers.get("content-type") ?? "";
  }
}

/** Throws `settings` for a position that is not a sequence number. */
export function toFrom(start: ReadStart): From<number> {
  return start === null ? "start" : "position" in start ? parseSeq(start.position) : start;
}

function parseSeq(given: RawValue): number {
  const [, segment, inSegment] = /^(\d+):(\d+)$/.exec(given.text) ?? [];
  if (segment !== undefined) throw invalidFlagValue(given, `is not a sequence number; use --segment ${segment} --from ${inSegment}`);
  const seq = /^\d+$/.test(given.text) ? Number(given.text) : Number.NaN;
  if (!(seq <= OFFSET_MAX)) throw invalidFlagValue(given, `is not a sequence number from 0 to ${OFFSET_MAX}`);
  return seq;
}
