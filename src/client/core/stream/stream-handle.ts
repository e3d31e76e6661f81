/**
 * The stream handle that both protocols share. Positions are sequence numbers (`number`) in the Pico protocol and opaque tokens
 * (`string`) in Durable Streams. `PicoStream` adds keyed records, conditional appends and trim; `DurableStream` adds bytes or
 * JSON, forks and `Stream-Seq`.
 */

import type { BytesInput } from "../arguments/input.ts";
import type { CallOptions } from "../options.ts";
import type { RetryOptions } from "../retry.ts";
import type { FilesChanges, FilesCreateOptions, FilesSettings, FilesStatus } from "./files.ts";
import type { Compaction, Protection, RecordFormats, StreamOptions, StreamOptionsChanges } from "./stream-options.ts";

/**
 * Where a read starts: at a position returned by the server, at the first readable record (`"start"`), after the last (`"tail"`), or
 * where the server finds a time or the last records.
 */
export type From<Position> = Position | "start" | "tail" | StartSearch;

/** A start that the server looks up. */
export type StartSearch =
  /** The first record appended at or after this time, a `Date` or milliseconds since 1970. The tail if there is none yet. */
  | { readonly since: Date | number }
  /** This many records before the tail, or the first readable record if there are fewer. */
  | { readonly last: number };

/** The limits beyond which the server trims a stream's oldest records. A record within both limits is kept. */
export interface Retention {
  /** The age limit in milliseconds, or null if there is none. */
  readonly retentionMs: number | null;
  /** The size limit in bytes, or null if there is none. */
  readonly retentionBytes: number | null;
}

export interface ContentTypeSetting {
  /** Only `application/octet-stream`, the default, can be changed, and that cannot be undone. */
  readonly contentType: string;
}

/** All settings of a stream, as `settings` and `updateSettings` return them. */
export interface StreamSettings extends ContentTypeSetting, Retention, StreamOptions, FilesSettings {
  /** 1 for a plain stream. */
  readonly partitions: number;
}

/** An absent member keeps its value, and null removes a limit. */
export type SettingsChanges = Partial<ContentTypeSetting & Retention> & StreamOptionsChanges & FilesChanges;

/** The settings and the initial content of a new stream. */
export interface CreateOptions extends CallOptions, FilesCreateOptions, Partial<RecordFormats>, Partial<Protection> {
  /**
   * The stream's media type, stored verbatim: at most 1,024 printable ASCII characters.
   * @default "application/octet-stream"; a fork inherits its source's type
   */
  readonly contentType?: string;
  /** Sliding TTL in seconds, renewed by appends and reads. Cannot be combined with `expiresAt`. @default none */
  readonly ttlSeconds?: number;
  /** When the stream expires, between the years 1970 and 9999. @default none */
  readonly expiresAt?: Date;
  /** Trims records that are older than this many milliseconds. @default no limit */
  readonly retentionMs?: number;
  /** Trims all but the newest records that hold this many bytes, in each segment if it is a topic. @default no limit */
  readonly retentionBytes?: number;
  /** Keeps only the latest record of each key. Every record then needs a key. @default false */
  readonly compact?: boolean;
  /** Creates the stream already closed, with `body` as its only content. @default false */
  readonly close?: boolean;
  /**
   * Initial content, stored as one record. For a Durable Streams JSON stream it is JSON text, and each element of an array becomes
   * a record. Ignored if the stream already exists.
   */
  readonly body?: BytesInput;
}

/** A stream's tail and main settings, as `head` returns them. */
export interface StreamState<Position> extends Retention, Compaction, RecordFormats, Protection {
  readonly contentType: string;
  /** The position after the last durable record. */
  readonly tail: Position;
  /** True if the stream accepts no more appends. Its records stay readable. */
  readonly isClosed: boolean;
  /** Sliding TTL in seconds, or null if there is none. */
  readonly ttlSeconds: number | null;
  /** Expiry time in milliseconds since 1970, or null if there is none. */
  readonly expiresAtMs: number | null;
}

/** The state of a stream after `create`, and whether that call created it. */
export interface CreateResult<Position> extends StreamState<Position> {
  /**
   * False if the stream already existed with the same settings. After a retry, an earlier attempt whose response was lost may have
   * created it. Repeating a create is harmless.
   */
  readonly isNew: boolean;
}

/** The server's acknowledgement of an append or a close. */
export interface AppendResult<Position> {
  /** The tail after this append. For a duplicate, the current tail. */
  readonly next: Position;
  /** True if the stream is closed, by this append or an earlier request. */
  readonly isClosed: boolean;
  /** True if the stream had already accepted this producer request, so nothing was written. */
  readonly isDuplicate: boolean;
  /** The last sequence number that the stream accepted from the producer in its epoch, or null without a producer. */
  readonly producerSeq: number | null;
}

/** Identifies one producer request, so that the server can detect duplicates. */
export interface ProducerStamp {
  /** 1 to 1,024 bytes. */
  readonly id: string;
  /** Identifies one run of the writer. Once the stream has accepted an epoch, requests with a lower one fail with `fenced`. */
  readonly epoch: number;
  /** 0 for the first request of an epoch, then incremented by one for each request. */
  readonly seq: number;
}

/** The options of an append that both protocols support. */
export interface AppendOptions extends CallOptions {
  /** Closes the stream atomically with the append. @default false */
  readonly close?: boolean;
  /** Makes the append idempotent, so the client retries it. `producer()` manages these numbers for you. */
  readonly producer?: ProducerStamp;
}

/** Where a read starts. `read` and `follow` share these options. */
export interface ReadOptions<Position> extends CallOptions {
  /** A position such as `page.next`, `"start"`, `"tail"`, `{ since }` or `{ last }`. @default "start" */
  readonly from?: From<Position>;
  /**
   * The `streamTag` of the page that returned `from`. If the stream has since been deleted and recreated, the read fails with
   * `gone`.
   * @default null (no check)
   */
  readonly streamTag?: string | null;
}

/** Options for reading one page. */
export interface PageReadOptions<Position> extends ReadOptions<Position> {
  /**
   * At the tail, waits for new records. Returns an empty page if the server's long-poll timeout (25 s by default) expires first.
   * `from` must be a position, such as `page.next`.
   * @default false
   */
  readonly wait?: boolean;
}

/** What every page of a read reports besides its records: where to continue, and whether more can follow. */
export interface Page<Position> {
  /** The position to pass as `from` in the next read. */
  readonly next: Position;
  /** True if the page reached the tail at the time it was read. */
  readonly isUpToDate: boolean;
  /** True if the page reaches the end of a closed stream, so no more records will follow. */
  readonly isEnd: boolean;
  /**
   * Distinguishes this stream from a later one with the same name; store it with `next`. Null if no response has reported it yet.
   */
  readonly streamTag: string | null;
}

/** The options of `follow`: where it starts, and how it waits for new records. */
export interface FollowOptions<Position> extends ReadOptions<Position> {
  /**
   * How to wait for new records at the tail.
   * - `long-poll` sends one request per page. It works through any proxy and returns the exact bytes.
   * - `sse` keeps one response open. It is faster, but proxies must not buffer or compress it, and Durable Streams converts line
   *   endings in text to `\n`.
   * - `off` stops at the tail.
   *
   * @default "long-poll"
   */
  readonly live?: "long-poll" | "sse" | "off";
  /** Retry limits for each network or server outage. @default the client's `retry` */
  readonly retry?: RetryOptions;
}

/** The stream operations that both protocols support. */
export interface StreamHandle<Position, SomePage extends Page<Position>> {
  /** The stream's name, with a leading slash and without percent-encoding. */
  readonly name: string;
  /** Creates the stream. Also succeeds if it already exists with the same settings, and fails with `conflict` if they differ. */
  create(options?: CreateOptions): Promise<CreateResult<Position>>;
  /** Returns the stream's tail and main settings, without renewing its TTL. */
  head(options?: CallOptions): Promise<StreamState<Position>>;
  /** Returns all settings of the stream, including those that `head` leaves out. */
  settings(options?: CallOptions): Promise<StreamSettings>;
  /** Changes the given settings, keeps the others, and returns them all. Records beyond a lowered limit are trimmed permanently. */
  updateSettings(changes: SettingsChanges, options?: CallOptions): Promise<StreamSettings>;
  /** Resolves once every acknowledged record is in a file. Fails with `conflict` if files are off. */
  flushFiles(options?: CallOptions): Promise<FilesStatus>;
  /**
   * Appends the data and resolves once it is durable. If the response is lost, the append is retried only if `producer` is set; otherwise
   * it fails with `unknown_outcome`.
   */
  append(data: string | Uint8Array, options?: AppendOptions): Promise<AppendResult<Position>>;
  /** Reads one page and renews the stream's TTL. Fails with `offset_gone` if `from` was trimmed. */
  read(options?: PageReadOptions<Position>): Promise<SomePage>;
  /**
   * Yields pages up to the tail, then new ones as they arrive, even across broken connections. Stops at the end of a closed stream, when
   * you leave the loop, or when `signal` aborts.
   */
  follow(options?: FollowOptions<Position>): AsyncIterable<SomePage>;
  /** Closes the stream permanently, so that it accepts no more appends. Its records stay readable. */
  close(options?: CallOptions & { readonly producer?: ProducerStamp }): Promise<AppendResult<Position>>;
  /** Deletes the stream. Returns false if it did not exist, and true if it is missing after an attempt whose response was lost. */
  delete(options?: CallOptions): Promise<boolean>;
}
