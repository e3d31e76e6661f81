/** The stream operations that the CLI needs, independent of the protocol. */
import type { CreateOptions, StartSearch, StreamState } from "../../client/core/stream/stream-handle.ts";
import type { PicoHeaderInput } from "../../client/pico/record-input.ts";
import type { PicoRecord } from "../../client/pico/records.ts";
import type { EnsureOptions, EnsureResult } from "../../client/topic/ensure.ts";
import type { RawValue } from "../framework/flag-values.ts";

export interface StreamClient {
  /** Returns false if the stream already existed with the same settings. */
  create(options: CreateOptions): Promise<boolean>;
  ensure(options: EnsureOptions): Promise<EnsureResult>;
  head(signal?: AbortSignal): Promise<StreamInfo>;
  /** Returns the position after the last record. */
  close(): Promise<string>;
  /** Returns false if the stream did not exist. */
  delete(): Promise<boolean>;
  /** Returns the first remaining position. Throws if the protocol does not support trimming. */
  trim(seq: number): Promise<number>;
  /** Yields pages up to the tail or, if `isFollowing`, until the stream ends. Throws `settings` for an invalid position. */
  read(start: ReadStart, isFollowing: boolean, decode?: Decoding): AsyncIterable<ReadPage>;
  /** Yields new records: until the stream ends if `isFollowing`, and otherwise the first to arrive during one long poll. */
  tail(isFollowing: boolean, decode?: Decoding): AsyncIterable<ReadPage>;
  /** Opens the stream for appends. Throws `not_found` if it does not exist. */
  openLines(options: LineOptions): Promise<LineTarget>;
}

/** Null is the oldest record. A position stays unparsed, because its form depends on the protocol. */
export type ReadStart = { readonly position: RawValue } | StartSearch | null;

/** As the client's option `decode`. */
export type Decoding = boolean | "fields";

export type ReadPage = { readonly records: readonly PicoRecord[] } | DataChunk;

/** One response of Durable Streams, whose bytes do not show where one append ends and the next begins. Never empty. */
export interface DataChunk {
  /** The offset after the data. */
  readonly next: string;
  readonly bytes: Uint8Array;
  /** Whether the bytes are a JSON array of the appended values. */
  readonly isJson: boolean;
}

/** Positions are numbers over the Pico protocol and strings over Durable Streams. */
export interface StreamInfo extends Omit<StreamState<unknown>, "tail"> {
  readonly start: number | string;
  readonly next: number | string;
}

export interface LineOptions {
  /** Null means the stream's own type. */
  readonly contentType: string | null;
  /** Added to every record. Must be empty over Durable Streams. */
  readonly headers: readonly PicoHeaderInput[];
  readonly producerId: string;
  /** The id for a topic, whose producer uses `CLI_TOPIC_LANES` ids that start with this one. */
  readonly topicProducerId: string;
  /** The maximum number of records per request. */
  readonly batchRecordsMax: number;
  readonly signal: AbortSignal;
  readonly onAck: (acked: AckedLines) => void;
}

/** A request that the server acknowledged, or the part of one that went to one segment of a topic. */
export interface AckedLines {
  readonly count: number;
  /** Absent unless the records were routed by key. Null if the ack of a duplicate does not report it. */
  readonly segment?: number | null;
  /** The position of the first record, or null if the protocol or the ack of a duplicate does not report it. */
  readonly start: number | null;
  /** The position after the last record, or null if the ack of a duplicate does not report it. */
  readonly next: string | null;
}

/** A stream that is open for appends. */
export interface LineTarget {
  readonly producer: LineProducer;
  /** Whether the stream's content type is JSON. */
  readonly isJson: boolean;
}

export interface LineProducer {
  /** Copies the line into the queue. Resolves once the queue has space for it. `key` and `eventTime` must be null over Durable Streams. */
  write(line: Uint8Array, key: string | null, eventTime?: Date | null): Promise<void>;
  /** Resolves when everything written is durable. */
  flush(): Promise<void>;
  close(): Promise<void>;
  /** Present if lines become durable out of order, as in a topic. Returns how many lines, from the first one on, are all durable. */
  durableCount?(): number;
}
