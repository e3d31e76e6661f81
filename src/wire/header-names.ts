/**
 * The header names and media types of the two stream protocols. Header names are in lower case, as they are looked up. This
 * file has no server dependencies, so that clients can import it.
 */
import { OCTET_STREAM } from "../lib/mime.ts";

export const PICO_HEADERS = {
  startSeq: "pico-start-seq",
  nextSeq: "pico-next-seq",
  timestamp: "pico-timestamp",
  cursor: "pico-cursor",
  upToDate: "pico-up-to-date",
  closed: "pico-closed",
  ttl: "pico-ttl",
  expiresAt: "pico-expires-at",
  retentionMs: "pico-retention-ms",
  retentionBytes: "pico-retention-bytes",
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
  payload: "pico-payload",
  matchSeq: "pico-match-seq",
  trimSeq: "pico-trim-seq",
  producerId: "pico-producer-id",
  producerEpoch: "pico-producer-epoch",
  producerSeq: "pico-producer-seq",
  expectedSeq: "pico-expected-seq",
  receivedSeq: "pico-received-seq",
} as const;

export const DURABLE_STREAMS_HEADERS = {
  nextOffset: "stream-next-offset",
  cursor: "stream-cursor",
  upToDate: "stream-up-to-date",
  closed: "stream-closed",
  ttl: "stream-ttl",
  expiresAt: "stream-expires-at",
  retentionMs: "stream-retention-ms",
  retentionBytes: "stream-retention-bytes",
  files: "stream-files",
  partitions: "stream-partitions",
  segments: "stream-segments",
  partition: "stream-partition",
  segment: "stream-segment",
  nextSegments: "stream-next-segments",
  topicVersion: "stream-topic-version",
  seq: "stream-seq",
  forkedFrom: "stream-forked-from",
  forkOffset: "stream-fork-offset",
  forkSubOffset: "stream-fork-sub-offset",
  sseDataEncoding: "stream-sse-data-encoding",
  producerId: "producer-id",
  producerEpoch: "producer-epoch",
  producerSeq: "producer-seq",
  expectedSeq: "producer-expected-seq",
  receivedSeq: "producer-received-seq",
} as const;

/** In both protocols, requests a read from data objects, whichever node owns the stream. */
export const COMMITTED_READ_HEADER = "pico-read";

/** Content types of bodies that contain several records. */
export const PICO_JSON_BATCH_TYPE = "application/vnd.picomq.batch+json";
export const PICO_BINARY_BATCH_TYPE = "application/vnd.picomq.batch";

export const DEFAULT_CONTENT_TYPE = OCTET_STREAM;
