/**
 * The header names and media types of the two stream protocols. Header names are in lower case, as they are looked up. This
 * file has no server dependencies, so that clients can import it.
 */
import { OCTET_STREAM } from "../lib/encoding/mime.ts";

export const PICO_HEADERS = {
  prefix: "pico-",
  startSeq: "pico-start-seq",
  nextSeq: "pico-next-seq",
  thinnedSeq: "pico-thinned-seq",
  skipped: "pico-skipped",
  timestamp: "pico-timestamp",
  cursor: "pico-cursor",
  upToDate: "pico-up-to-date",
  closed: "pico-closed",
  create: "pico-create",
  contentType: "pico-content-type",
  ttl: "pico-ttl",
  expiresAt: "pico-expires-at",
  files: "pico-files",
  partitions: "pico-partitions",
  segments: "pico-segments",
  partition: "pico-partition",
  segment: "pico-segment",
  nextSegments: "pico-next-segments",
  topicVersion: "pico-topic-version",
  position: "pico-position",
  partial: "pico-partial",
  key: "pico-key",
  eventTime: "pico-event-time",
  payload: "pico-payload",
  delayMs: "pico-delay-ms",
  messageId: "pico-message-id",
  priority: "pico-priority",
  matchSeq: "pico-match-seq",
  trimSeq: "pico-trim-seq",
  schemaValidate: "pico-schema-validate",
  producerId: "pico-producer-id",
  producerEpoch: "pico-producer-epoch",
  producerSeq: "pico-producer-seq",
  expectedSeq: "pico-expected-seq",
  receivedSeq: "pico-received-seq",
  producerForgotten: "pico-producer-forgotten",
} as const;

export const DURABLE_STREAMS_HEADERS = {
  prefix: "stream-",
  nextOffset: "stream-next-offset",
  cursor: "stream-cursor",
  upToDate: "stream-up-to-date",
  closed: "stream-closed",
  create: "stream-create",
  ttl: "stream-ttl",
  expiresAt: "stream-expires-at",
  files: "stream-files",
  partitions: "stream-partitions",
  segments: "stream-segments",
  partition: "stream-partition",
  segment: "stream-segment",
  nextSegments: "stream-next-segments",
  topicVersion: "stream-topic-version",
  seq: "stream-seq",
  expectedOffset: "stream-expected-offset",
  schemaValidate: "stream-schema-validate",
  forkedFrom: "stream-forked-from",
  forkOffset: "stream-fork-offset",
  forkSubOffset: "stream-fork-sub-offset",
  sseDataEncoding: "stream-sse-data-encoding",
  producerId: "producer-id",
  producerEpoch: "producer-epoch",
  producerSeq: "producer-seq",
  expectedSeq: "producer-expected-seq",
  receivedSeq: "producer-received-seq",
  producerForgotten: "pico-producer-forgotten",
} as const;

export type ProtocolHeaders = typeof PICO_HEADERS | typeof DURABLE_STREAMS_HEADERS;

/** Returns the name of a header that `stream-settings.ts` declares. */
export function settingHeader({ prefix }: ProtocolHeaders, { header }: { readonly header: { readonly name: string } }): string {
  return prefix + header.name.toLowerCase();
}

/** In both protocols, requests a read from data objects, whichever node owns the stream. */
export const COMMITTED_READ_HEADER = "pico-read";

/**
 * In both protocols, tells a stream from an earlier one of its name on the live responses that have no `ETag`. An event stream must not have
 * one, because a cache could then answer a reconnect with its stored events.
 */
export const STREAM_TAG_HEADER = "pico-stream-tag";

/** On every listener, marks a 429 that is due to a token's limit, and names that limit. */
export const LIMIT_HEADER = "pico-limit";

/** On every listener, tells apart errors that share a code (`error-subcodes.ts`). */
export const SUBCODE_HEADER = "pico-subcode";

/** Marks the response to an append of a binary batch that was forwarded by a listener which would decline it in a shared append. */
export const PROXIED_HEADER = "pico-proxied";

/** Marks the response to a shared append that arrived with credentials. */
export const CREDENTIALS_HEADER = "pico-credentials";

/** Content types of bodies that contain several records. */
export const PICO_JSON_BATCH_TYPE = "application/vnd.picomq.batch+json";
export const PICO_BINARY_BATCH_TYPE = "application/vnd.picomq.batch";

export const DEFAULT_CONTENT_TYPE = OCTET_STREAM;
