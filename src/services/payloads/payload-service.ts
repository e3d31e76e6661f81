/** The operations on payloads that the Pico protocol calls. Any node serves them. Errors are `PicoError`. */
import type { NewRecord } from "../../engine/records/record.ts";
import type { Digest, PresignedUpload } from "../../io/storage/object-store.ts";
import type { PayloadTerms } from "../streams/stream-service.ts";

export interface ReserveRequest extends Digest {
  /** A stream or a topic. */
  readonly name: string;
  readonly contentType: string;
  /** The key of the record, if the payload is a copy. An erasure of that key then finds the upload even if it is never appended. */
  readonly recordKey?: Uint8Array | null;
}

export interface Reservation {
  readonly ticket: string;
  /** Database time. */
  readonly expiresAtMs: number;
  /** Names the payload in `upload` and `locate`. */
  readonly path: string;
  /** Null if the bytes go through a node. */
  readonly direct: PresignedUpload | null;
}

/** A record as a client sent it. One with a ticket has no body. */
export interface SentRecord extends NewRecord {
  readonly ticket?: string;
}

/** The members of an append request that depend on its payloads. */
export interface CheckedRecords {
  readonly records: readonly NewRecord[];
  readonly payloads: PayloadTerms;
}

export interface PayloadUpload {
  readonly path: string;
  readonly ticket: string;
  /** Null if the client did not declare it. */
  readonly sizeBytes: number | null;
  readonly chunks: AsyncIterable<Uint8Array>;
}

export interface StoredPayload {
  readonly sizeBytes: number;
  /** With its quotes. If downloads are presigned, it is the store's, because clients compare it with the one in the store's response. */
  readonly etag: string;
  /** Streams `[start, end)`. Throws `unavailable` if too many transfers are in flight. `signal` aborts if the client leaves. */
  open(range: { readonly start: number; readonly end: number }, signal: AbortSignal): ReadableStream<Uint8Array>;
}

export interface PayloadService {
  /** What precedes a payload's path in its object key. */
  readonly keyPrefix: string;
  /** Throws `not_found`, `gone` or `closed`, and `unavailable` while a node runs a version without payloads. */
  reserve(request: ReserveRequest): Promise<Reservation>;
  /** Resolves once the bytes are durable. Throws `invalid_ticket`, `expired_ticket`, `payload_exists` or `payload_mismatch`. */
  upload(upload: PayloadUpload): Promise<void>;
  /**
   * Turns the records with tickets into references, compares their uploads with the store, and notes their keys for erasures. Throws
   * `invalid_ticket`. The owner reports every other problem, because it must recognize a producer's retry first.
   */
  check(records: readonly SentRecord[], signal: AbortSignal): Promise<CheckedRecords>;
  /** Returns the streams whose records may refer to the payload: its own stream or topic, and the forks of that. None if it is unknown. */
  streamsOf(path: string): Promise<readonly string[]>;
  /** Returns a short-lived URL at the store, or null if downloads go through the node. `fileName` may be empty. Throws `not_found`. */
  presignDownload(path: string, contentType: string, fileName: string): Promise<string | null>;
  /** Throws `not_found`. */
  locate(path: string): Promise<StoredPayload>;
}
