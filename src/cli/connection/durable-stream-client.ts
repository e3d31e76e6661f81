/** `StreamClient` over Durable Streams, where reads return chunks of bytes and positions are opaque offsets. */

import type { CreateOptions, SettingsChanges, StreamSettings } from "../../client/core/stream-handle.ts";
import { DurableStreamsClient } from "../../client/durable-streams/client.ts";
import { type DurablePage, isJsonType } from "../../client/durable-streams/page.ts";
import type { DurableStream } from "../../client/durable-streams/stream.ts";
import { unsupported } from "../framework/format-error.ts";
import { type ClientSettings, toClientOptions } from "./client-flags.ts";
import type { OutageNotice } from "./outage-notice.ts";
import type { DataChunk, LineOptions, LineTarget, ReadPage, ReadStart, StreamClient, StreamInfo } from "./stream-client.ts";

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

  async create(options: CreateOptions): Promise<boolean> {
    return (await this.#stream.create(options)).isNew;
  }

  async head(): Promise<StreamInfo> {
    const { tail, ...state } = await this.#stream.head();
    return { ...state, start: START, next: tail };
  }

  settings(): Promise<StreamSettings> {
    return this.#stream.settings();
  }

  updateSettings(changes: SettingsChanges): Promise<StreamSettings> {
    return this.#stream.updateSettings(changes);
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

  async *read(start: ReadStart, isFollowing: boolean): AsyncIterable<ReadPage> {
    const from = start === null ? START : "position" in start ? start.position.text : start;
    for await (const page of this.#retrying().follow({ from, live: isFollowing ? "long-poll" : "off" })) yield* toChunks(page);
  }

  async *tail(isFollowing: boolean): AsyncIterable<ReadPage> {
    const retrying = this.#retrying();
    let { next: from } = await retrying.read({ from: "tail" });
    if (isFollowing) {
      for await (const page of retrying.follow({ from })) yield* toChunks(page);
      return;
    }
    for (;;) {
      const page = await retrying.read({ from, wait: true });
      yield* toChunks(page);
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

/** Returns no chunk for an empty page, and otherwise one. */
function toChunks(page: DurablePage): readonly DataChunk[] {
  const { bytes, next } = page;
  const isJson = isJsonType(page.contentType);
  const isEmpty = bytes.length === 0 || (bytes.length === 2 && isJson && page.text() === "[]");
  return isEmpty ? [] : [{ next, bytes, isJson }];
}
