/** The headers that requests and responses of topics use, by protocol. */
import { DURABLE_STREAMS_HEADERS, PICO_HEADERS } from "../../protocol/wire/header-names.ts";

export const PICO_TOPIC_HEADERS = {
  ...PICO_HEADERS,
  partitions: "pico-partitions",
  segments: "pico-segments",
  partition: "pico-partition",
  segment: "pico-segment",
  topicVersion: "pico-topic-version",
  position: "pico-position",
  partial: "pico-partial",
} as const;

export const DURABLE_STREAMS_TOPIC_HEADERS = {
  ...DURABLE_STREAMS_HEADERS,
  partitions: "stream-partitions",
  segments: "stream-segments",
  topicVersion: "stream-topic-version",
} as const;
