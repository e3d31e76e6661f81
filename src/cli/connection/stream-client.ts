/** One stream as the verbs of the command line use it: what they print, whichever protocol it comes over. */
import type { GivenText } from "../framework/flag-values.ts";

export interface StreamClient {
  /** False: it existed, with equal settings. */
  create(contentType: string, ttlSeconds: number | null): Promise<boolean>;
  head(): Promise<StreamFacts>;
  /** Position behind the last record. */
  close(): Promise<string>;
  /** False: there was none. */
  delete(): Promise<boolean>;
  /** First position that is left. Throws where the protocol has no trim. */
  trim(seq: number): Promise<number>;
  /** Lines of the records up to the tail, a page at a time. Throws `settings` for a position that cannot be one. */
  read(from: GivenText | null): AsyncIterable<Uint8Array>;
  /** Lines of the records that come: until the stream ends, or of the first that come while the server waits. */
  tail(isFollowing: boolean): AsyncIterable<Uint8Array>;
  /** Looks for the stream; throws `not_found` where there is none. */
  openLines(options: LineOptions): Promise<LineTarget>;
}

export interface StreamFacts {
  readonly start: string;
  readonly next: string;
  readonly isClosed: boolean;
  readonly contentType: string;
}

export interface LineOptions {
  /** Null: the stream's own. */
  readonly contentType: string | null;
  readonly producerId: string;
  /** Records of one request, at most. */
  readonly batchRecordsMax: number;
  readonly signal: AbortSignal;
  readonly onTaken: (taken: TakenLines) => void;
}

/** A request that the server took. */
export interface TakenLines {
  readonly count: number;
  /** Position of its first record; null where the protocol, or the answer to a repeat, does not tell. */
  readonly start: number | null;
  /** Position behind its last record; null where the answer to a repeat does not tell. */
  readonly next: string | null;
}

/** A stream that is open for appends. */
export interface LineTarget {
  readonly producer: LineProducer;
  /** Whether the stream's content type is JSON. */
  readonly isJson: boolean;
}

export interface LineProducer {
  /** Takes a copy of a line; resolves when it has room. */
  write(line: Uint8Array): Promise<void>;
  /** Resolves when everything written is durable. */
  flush(): Promise<void>;
  close(): Promise<void>;
}
