/** `StreamClient` over Durable Streams, where reads return chunks of bytes and positions are opaque offsets. */

import { DurableStreamsClient } from "../../client/durable-streams/client.ts";
import { type DurablePage, isJsonType } from "../../client/durable-streams/page.ts";
import type { DurableStream } from "../../client/durable-streams/stream.ts";
import { EMPTY_BYTES } from "../../lib/bytes.ts";
import type { RawValue } from "../framework/flag-values.ts";
import { unsupported } from "../framework/format-error.ts";
import { type ClientSettings, toClientOptions } from "./client-flags.ts";
import type { OutageNotice } from "./outage-notice.ts";
import { encodeRecordLines } from "./record-lines.ts";
import type { LineOptions, LineTarget, StreamClient, StreamInfo } from "./stream-client.ts";

/** The offset that means the start of a stream. */
const START = "-1";

export class DurableStreamClient implements StreamClient {
  readonly #settings: ClientSettings;
  readonly #name: string;
  readonly #notice: OutageNotice | null;
  /** Does not retry. */
  readonly #stream: DurableStream;

  constructor(settings: ClientSettings, name: string, notice: OutageNotice | null) {
    this.#settings = settings;
    this.#name = name;
    this.#notice = notice;
    this.#stream = new DurableStreamsClient(toClientOptions(settings)).stream(name);
  }

  async create(contentType: string, ttlSeconds: number | null): Promise<boolean> {
    const ttl = ttlSeconds === null ? {} : { ttlSeconds };
    return (await this.#stream.create({ contentType, ...ttl })).isNew;
  }

  async head(): Promise<StreamInfo> {
    const { tail, isClosed, contentType } = await this.#stream.head();
    return { start: START, next: tail, isClosed, contentType };
  }

  async close(): Promise<string> {
    return (await this.#stream.close()).next;
  }

  delete(): Promise<boolean> {
    return this.#stream.delete();
  }

  trim(): Promise<number> {
    return Promise.reject(unsupported("Durable Streams has no trim; use --protocol pico"));
  }

  async *read(from: RawValue | null): AsyncIterable<Uint8Array> {
    const retrying = this.#retrying();
    const first = await retrying.read({ from: from?.text ?? START });
    yield encodePage(first);
    if (first.isUpToDate || first.isEnd) return;
    const { next, streamTag } = first;
    for await (const page of retrying.follow({ from: next, streamTag, live: "off" })) yield encodePage(page);
  }

  async *tail(isFollowing: boolean): AsyncIterable<Uint8Array> {
    const retrying = this.#retrying();
    let { next: from } = await retrying.read({ from: "tail" });
    if (isFollowing) {
      for await (const page of retrying.follow({ from })) yield encodePage(page);
      return;
    }
    for (;;) {
      const page = await retrying.read({ from, wait: true });
      yield encodePage(page);
      if (page.isUpToDate || page.isEnd || page.next === from) return;
      from = page.next;
    }
  }

  async openLines(options: LineOptions): Promise<LineTarget> {
    // Not HEAD, which a cache may turn into a different request.
    const { contentType } = await this.#retrying().read({ from: "tail", signal: options.signal });
    const producer = this.#retrying(options.contentType ?? contentType).messageProducer({
      id: options.producerId,
      isShared: true,
      signal: options.signal,
      onBatch: ({ next, isDuplicate }, count) => options.onAck({ count, start: null, next: isDuplicate ? null : next }),
    });
    return { producer, isJson: isJsonType(contentType) };
  }

  /** Returns a handle that retries within the limits of the outage notice. */
  #retrying(contentType?: string): DurableStream {
    const client = new DurableStreamsClient(toClientOptions(this.#settings, this.#notice));
    return client.stream(this.#name, contentType === undefined ? {} : { contentType });
  }
}

/** Prints one line per page, because the bytes do not show where one append ends and the next begins. */
function encodePage(page: DurablePage): Uint8Array {
  const isEmpty = page.bytes.length === 0 || (page.bytes.length === 2 && isJsonType(page.contentType) && page.text() === "[]");
  return isEmpty ? EMPTY_BYTES : encodeRecordLines([{ position: page.next, bytes: page.bytes }]);
}
