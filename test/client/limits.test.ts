/** The limits of the client and the command line agree with each other and with the server's. */
import { expect, test } from "bun:test";
import { CLI_PRODUCER_IDS, CLI_TOPIC_PRODUCER_IDS } from "../../src/cli/append/append.ts";
import { CLI_QUEUE_BYTES } from "../../src/cli/connection/pico-stream-client.ts";
import { CLI_TOPIC_LANES } from "../../src/cli/connection/topic-lines.ts";
import {
  CLIENT_RESPONSE_BYTES_MAX,
  CLIENT_SILENCE_MS,
  CLIENT_TIMEOUT_MS,
  PRODUCER_BATCH_BYTES,
  PRODUCER_BATCH_RECORDS,
  PRODUCER_QUEUE_BYTES,
} from "../../src/client/core/limits.ts";
import {
  BATCH_HEADERS_MAX,
  BATCH_RECORDS_MAX,
  LONG_POLL_SECONDS_DEFAULT,
  MIB,
  PAGE_BYTES_MAX,
  PRODUCERS_MAX,
  REQUEST_BYTES_MAX,
  SSE_HEARTBEAT_MS,
} from "../../src/lib/limits.ts";

test("the client's timeout is longer than a long poll", () => {
  expect(LONG_POLL_SECONDS_DEFAULT * 1000).toBeLessThan(CLIENT_TIMEOUT_MS);
});

test("the silence limit is longer than two SSE heartbeats", () => {
  expect(SSE_HEARTBEAT_MS * 2).toBeLessThan(CLIENT_SILENCE_MS);
});

test("a page with a maximum-size record fits the client's response limit", () => {
  expect(REQUEST_BYTES_MAX + PAGE_BYTES_MAX).toBeLessThanOrEqual(CLIENT_RESPONSE_BYTES_MAX);
});

test("a full batch of a producer fits its queue", () => {
  expect(PRODUCER_BATCH_BYTES).toBeLessThanOrEqual(PRODUCER_QUEUE_BYTES);
});

test("the CLI's queue can fill one batch while another is in flight", () => {
  expect(PRODUCER_BATCH_BYTES * 2).toBeLessThanOrEqual(CLI_QUEUE_BYTES);
});

test("the CLI uses at most a quarter of a stream's producer ids", () => {
  expect(CLI_PRODUCER_IDS).toBeLessThanOrEqual(PRODUCERS_MAX / 4);
  expect(CLI_TOPIC_PRODUCER_IDS * CLI_TOPIC_LANES).toBeLessThanOrEqual(PRODUCERS_MAX / 4);
});

test("a full producer batch is within the server's record limit", () => {
  expect(PRODUCER_BATCH_RECORDS).toBeLessThanOrEqual(BATCH_RECORDS_MAX);
});

test("a full batch stays below 1 MiB with commas between its values", () => {
  expect(PRODUCER_BATCH_BYTES + BATCH_RECORDS_MAX).toBeLessThan(MIB);
});

test("a full batch is within the server's header limit, at eight bytes or more per header", () => {
  expect(PRODUCER_BATCH_BYTES / 8).toBeLessThanOrEqual(BATCH_HEADERS_MAX);
});
