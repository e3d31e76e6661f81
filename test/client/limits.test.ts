/** The limits of the client and the command line agree with each other and with the server's. */
import { expect, test } from "bun:test";
import { CLI_PRODUCER_IDS } from "../../src/cli/append/append.ts";
import { CLI_QUEUE_BYTES } from "../../src/cli/connection/pico-stream-client.ts";
import {
  CLIENT_ANSWER_BYTES_MAX,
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

test("a client waits for the end of a long poll", () => {
  expect(LONG_POLL_SECONDS_DEFAULT * 1000).toBeLessThan(CLIENT_TIMEOUT_MS);
});

test("an event stream that lives is not taken for a broken one", () => {
  expect(SSE_HEARTBEAT_MS * 2).toBeLessThan(CLIENT_SILENCE_MS);
});

test("a page of one maximal record fits the client", () => {
  expect(REQUEST_BYTES_MAX + PAGE_BYTES_MAX).toBeLessThanOrEqual(CLIENT_ANSWER_BYTES_MAX);
});

test("a full batch of a producer fits its queue", () => {
  expect(PRODUCER_BATCH_BYTES).toBeLessThanOrEqual(PRODUCER_QUEUE_BYTES);
});

test("a batch of the command line fills while another is under way", () => {
  expect(PRODUCER_BATCH_BYTES * 2).toBeLessThanOrEqual(CLI_QUEUE_BYTES);
});

test("the command line leaves room for other producers of a stream", () => {
  expect(CLI_PRODUCER_IDS).toBeLessThanOrEqual(PRODUCERS_MAX / 4);
});

test("the server takes a full batch of a producer", () => {
  expect(PRODUCER_BATCH_RECORDS).toBeLessThanOrEqual(BATCH_RECORDS_MAX);
});

test("a full batch leaves room for the commas between its values", () => {
  expect(PRODUCER_BATCH_BYTES + BATCH_RECORDS_MAX).toBeLessThan(MIB);
});

test("the server takes it whatever its headers are, of eight bytes at least", () => {
  expect(PRODUCER_BATCH_BYTES / 8).toBeLessThanOrEqual(BATCH_HEADERS_MAX);
});
