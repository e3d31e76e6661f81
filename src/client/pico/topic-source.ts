/**
 * Plain, long-poll and SSE reads of a whole topic. Each call makes one attempt.
 *
 * A plain stream has no topic-wide positions, so it is read as a stream, with positions that this file makes from its sequence
 * numbers.
 */

import { utf8Decoder } from "../../lib/bytes.ts";
import { isObject } from "../../lib/encoding/json-value.ts";
import { eventTagOf } from "../../wire/event-id.ts";
import { PICO_HEADERS as NAMES } from "../../wire/header-names.ts";
import { isStreamError, malformed, StreamError } from "../core/errors/stream-error.ts";
import type { From } from "../core/stream/stream-handle.ts";
import { StreamIdentity } from "../core/stream/stream-identity.ts";
import { pathOf, withQuery } from "../core/stream/stream-path.ts";
import { parseJson } from "../core/values.ts";
import { readFlag, requireText } from "../http/headers.ts";
import type { HttpResponse, Transport } from "../http/transport.ts";
import type { LiveSource, PageEvents } from "../live/live-reader.ts";
import { EVENT_STREAM, SsePages } from "../live/sse-pages.ts";
import { type SseEvent, SseParser } from "../live/sse-parser.ts";
import { toSearchParameters } from "../live/start-search.ts";
import { PicoLiveSource } from "./live-source.ts";
import type { PicoPage, PicoPageOptions } from "./page.ts";
import { PageFormat, streamIdOf } from "./page-format.ts";
import { readBinaryTopicPage, readJsonTopicPage, type TopicPage, TopicRecord } from "./topic-page.ts";

/** `stream:<tag>:<seq>`, with an empty tag if it is unknown. */
const STREAM_POSITION = /^stream:([^:]*):(\d{1,16})$/;

type Parameters = Readonly<Record<string, string | number | undefined>>;

export class TopicLiveSource implements LiveSource<string, TopicPage> {
  readonly #transport: Transport;
  readonly #name: string;
  readonly #path: string;
  readonly #options: PicoPageOptions;
  readonly #format: PageFormat<TopicRecord>;

  constructor(transport: Transport, name: string, options: PicoPageOptions) {
    this.#transport = transport;
    this.#name = name;
    this.#path = pathOf(name);
    this.#options = options;
    this.#format = new PageFormat(readBinaryTopicPage, readJsonTopicPage, options);
  }

  isEmpty(page: TopicPage): boolean {
    return page.records.length === 0;
  }

  async readPage(from: From<string>, signal: AbortSignal | undefined): Promise<TopicPage> {
    if (typeof from === "string" && from !== "start" && from !== "tail") {
      const { tag, seq } = parseStreamPosition(from);
      if (seq === null) return this.#get({ position: from }, signal);
      const page = this.#readStream(tag, (stream) => stream.readPage(seq, signal));
      return this.#orGrown(page, () => this.#get({ position: grownPosition(tag, seq) }, signal), signal);
    }
    const parameters = typeof from === "object" ? toSearchParameters(from) : { seq: from === "tail" ? "now" : 0 };
    return (await this.#isTopic(signal))
      ? this.#get(parameters, signal)
      : this.#readStream(null, (stream) => stream.readPage(from, signal));
  }

  longPoll(from: string, signal: AbortSignal | undefined): Promise<TopicPage> {
    const { tag, seq } = parseStreamPosition(from);
    if (seq === null) return this.#get({ position: from, live: "long-poll" }, signal);
    const page = this.#readStream(tag, (stream) => stream.longPoll(seq, signal));
    return this.#orGrown(page, () => this.#get({ position: grownPosition(tag, seq), live: "long-poll" }, signal), signal);
  }

  async openEvents(from: string, signal: AbortSignal | undefined): Promise<PageEvents<TopicPage>> {
    const { tag, seq } = parseStreamPosition(from);
    if (seq === null) return this.#openTopicEvents(from, signal);
    const opened = this.#stream(tag)
      .openEvents(seq, signal)
      .then(
        (events): PageEvents<TopicPage> => ({
          next: () => events.next().then((page) => (page === null ? null : toTopicPage(page))),
          close: () => events.close(),
        }),
      );
    return this.#orGrown(opened, () => this.#openTopicEvents(grownPosition(tag, seq), signal), signal);
  }

  /** If the stream has grown into a topic, the server takes its sequence as a position. */
  async #orGrown<T>(asStream: Promise<T>, asTopic: () => Promise<T>, signal: AbortSignal | undefined): Promise<T> {
    try {
      return await asStream;
    } catch (error) {
      const isRejected = isStreamError(error, "bad_request") || isStreamError(error, "unsupported");
      if (isRejected && (await this.#isTopic(signal))) return asTopic();
      throw error;
    }
  }

  async #isTopic(signal: AbortSignal | undefined): Promise<boolean> {
    const request = { path: this.#path, isRepeatable: true, signal };
    try {
      return (await this.#transport.attempt({ ...request, method: "HEAD" })).headers.has(NAMES.topicVersion);
    } catch (error) {
      if (!isStreamError(error, "permission_denied")) throw error;
      // A read at the tail also tells, but only while the owners of all segments are up.
      const { headers } = await this.#transport.attempt({ ...request, method: "GET", path: withQuery(this.#path, { seq: "now" }) });
      return headers.has(NAMES.position);
    }
  }

  async #openTopicEvents(from: string, signal: AbortSignal | undefined): Promise<PageEvents<TopicPage>> {
    const path = withQuery(this.#path, { position: from, live: "sse", decode: this.#format.decode });
    const response = await this.#transport.open({ method: "GET", path, headers: EVENT_STREAM, isRepeatable: true, signal });
    return new SsePages(response, new SseParser(), readEvents);
  }

  async #get(parameters: Parameters, signal: AbortSignal | undefined): Promise<TopicPage> {
    const { response, records } = await this.#format.read((encoding) => this.#request({ ...parameters, ...encoding }, signal));
    const { headers } = response;
    return {
      next: requireText(headers, NAMES.position),
      records,
      isUpToDate: readFlag(headers, NAMES.upToDate),
      isEnd: readFlag(headers, NAMES.closed),
      streamTag: null,
    };
  }

  async #request(parameters: Parameters, signal: AbortSignal | undefined): Promise<HttpResponse> {
    const { recordsMax, bytesMax } = this.#options;
    const path = withQuery(this.#path, { ...parameters, count: recordsMax, bytes: bytesMax });
    const response = await this.#transport.attempt({ method: "GET", path, isRepeatable: true, signal });
    const { headers } = response;
    if (!headers.has(NAMES.position) && headers.has(NAMES.nextSeq)) {
      throw new StreamError(
        "bad_request",
        `${this.#name} is a plain stream, and the position is not one of its own; read it from the start`,
      );
    }
    requireText(headers, NAMES.position);
    return response;
  }

  async #readStream(tag: string | null, read: (stream: PicoLiveSource) => Promise<PicoPage>): Promise<TopicPage> {
    try {
      return toTopicPage(await read(this.#stream(tag)));
    } catch (error) {
      if (!isStreamError(error, "offset_gone") || error.facts.start === undefined) throw error;
      throw error.with({ position: streamPosition(tag, error.facts.start) });
    }
  }

  #stream(tag: string | null): PicoLiveSource {
    return new PicoLiveSource(this.#transport, this.#path, new StreamIdentity(this.#name, tag), this.#options);
  }
}

function readEvents(data: SseEvent | null, control: SseEvent): TopicPage {
  const fields = parseJson(utf8Decoder.decode(control.data));
  if (!isObject(fields) || typeof fields.position !== "string") throw malformed("a control event has no position");
  const records = data === null ? [] : readJsonTopicPage(utf8Decoder.decode(data.data));
  return { records, next: fields.position, isUpToDate: fields.up_to_date === true, isEnd: fields.closed === true, streamTag: null };
}

function toTopicPage({ records, next, isUpToDate, isEnd, streamTag }: PicoPage): TopicPage {
  const inPartition = records.map((record) => new TopicRecord(0, record));
  return { records: inPartition, next: streamPosition(streamTag, next), isUpToDate, isEnd, streamTag: null };
}

/** With the stream's id, the server rejects the position if the topic has grown from another stream of the same name. */
function grownPosition(tag: string | null, seq: number): string {
  const streamId = tag === null ? null : streamIdOf(tag);
  return streamId === null ? String(seq) : seq + eventTagOf(streamId);
}

function streamPosition(tag: string | null, seq: number): string {
  return `stream:${tag ?? ""}:${seq}`;
}

/** `seq` is null for a position that the server made. */
function parseStreamPosition(position: string): { readonly tag: string | null; readonly seq: number | null } {
  const [, tag, seq] = STREAM_POSITION.exec(position) ?? [];
  return { tag: tag || null, seq: seq === undefined ? null : Number(seq) };
}
