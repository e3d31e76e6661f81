import { expect, test } from "bun:test";
import { receiveUntilInterrupted } from "../../../../src/api/http/live/interrupted-receive.ts";
import { PicoError } from "../../../../src/lib/errors.ts";

const LOST = new PicoError("unknown_outcome", "the response was lost");
const queues = { receive: () => Promise.reject(LOST) };
const ABORTED = AbortSignal.abort();
const NEVER = new AbortController().signal;

function receive(stopping: AbortSignal, signal: AbortSignal, members = {}) {
  return receiveUntilInterrupted({ queues, stopping }, "jobs", { max: 1, waitMs: 0, leaseMs: null, ...members }, signal);
}

test("a receive that the end of its token cuts off returns no jobs", async () => {
  expect(await receive(NEVER, ABORTED)).toEqual({ messages: [], stale: [] });
});

test("it fails instead if its node stops, if it has settled jobs, or if nothing has interrupted it", async () => {
  await expect(receive(ABORTED, ABORTED)).rejects.toBe(LOST);
  await expect(receive(NEVER, ABORTED, { settle: { ack: ["1-1-0-1"] } })).rejects.toBe(LOST);
  await expect(receive(NEVER, NEVER)).rejects.toBe(LOST);
});
