/** The stream operations that the CLI needs, independent of the protocol. */
import type { RawValue } from "../framework/flag-values.ts";

export interface StreamClient {
  /** Returns false if the stream already existed with the same settings. */
  create(contentType: string, ttlSeconds: number | null): Promise<boolean>;
  head(): Promise<StreamInfo>;
  /** Returns the position after the last record. */
  close(): Promise<string>;
  /** Returns false if the stream did not exist. */
  delete(): Promise<boolean>;
  /** Returns the first remaining position. Throws if the protocol does not support trimming. */
  trim(seq: number): Promise<number>;
  /** Yields formatted records up to the tail, one page at a time. Throws `settings` for an invalid position. */
  read(from: RawValue | null): AsyncIterable<Uint8Array>;
  /** Yields new records: until the stream ends if `isFollowing`, and otherwise the first to arrive during one long poll. */
  tail(isFollowing: boolean): AsyncIterable<Uint8Array>;
  /** Opens the stream for appends. Throws `not_found` if it does not exist. */
  openLines(options: LineOptions): Promise<LineTarget>;
}

export interface StreamInfo {
  readonly start: string;
  readonly next: string;
  readonly isClosed: boolean;
  readonly contentType: string;
}

export interface LineOptions {
  /** Null means the stream's own type. */
  readonly contentType: string | null;
  readonly producerId: string;
  /** The maximum number of records per request. */
  readonly batchRecordsMax: number;
  readonly signal: AbortSignal;
  readonly onAck: (acked: AckedLines) => void;
}

/** A request that the server acknowledged. */
export interface AckedLines {
  readonly count: number;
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
  /** Copies the line into the queue. Resolves once the queue has space for it. */
  write(line: Uint8Array): Promise<void>;
  /** Resolves when everything written is durable. */
  flush(): Promise<void>;
  close(): Promise<void>;
}
