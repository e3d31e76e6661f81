/** A worker that is stopped while its server is down, as in a deploy that restarts both. */
import { expect, test } from "bun:test";
import { freePort } from "../../../scripts/free-port.ts";
import { PicoClient, SnoozeError } from "../../../src/client/index.ts";
import { LEASE_MS, ScriptedQueue } from "./scripted-queue.ts";

test("a handler that outlasts the outage keeps its lease, and the worker ends without an error", async () => {
  const handler = Promise.withResolvers<void>();
  const server = new ScriptedQueue().work(() => handler.promise);
  await server.deliver("0.1");
  await server.stop();
  server.settleReply = "reset";
  await server.clock.advance(22_000);
  server.settleReply = null;
  await server.clock.advance(2 * LEASE_MS);
  expect(server.extended).toContain("0.1");
  expect(server.errors.filter((error) => error.includes("lease"))).toEqual([]);

  handler.resolve();
  await server.clock.advance(1000);
  expect([server.outcomes, server.end]).toEqual([["ack 0.1"], "resolved"]);
});

test("a handler keeps its lease after the outcome of another job has been given up", async () => {
  const handler = Promise.withResolvers<void>();
  const server = new ScriptedQueue().work((job) => job.seq === 0 && handler.promise, { concurrency: 2 });
  await server.deliver("0.1");
  server.settleReply = "reset";
  await server.deliver("1.1");
  await server.stop();
  await server.clock.advance(65_000);
  server.settleReply = null;
  await server.clock.advance(2 * LEASE_MS);
  expect(server.extended).toContain("0.1");

  handler.resolve();
  await server.clock.advance(1000);
  expect(server.outcomes).toEqual(["ack 0.1"]);
});

test("the outcome of a finished job is reported after an outage of 55 s", async () => {
  const server = new ScriptedQueue().work(() => {});
  server.settleReply = "reset";
  await server.deliver("0.1");
  await server.stop();
  await server.clock.advance(55_000);
  server.settleReply = null;
  await server.clock.advance(2000);
  expect([server.outcomes, server.end]).toEqual([["ack 0.1"], "resolved"]);
});

test("a worker that has no outcome to report does not wait for the server", async () => {
  const stopping = new AbortController();
  const queue = new PicoClient({ url: `http://127.0.0.1:${await freePort()}` }).queue("jobs");
  const errors: unknown[] = [];
  const onError = (error: unknown) => errors.push(error) && stopping.abort();
  await queue.work(() => {}, { signal: stopping.signal, onError });
  expect(errors).toHaveLength(1);
});

test("once an outcome has been given up, a later one is retried only briefly", async () => {
  const handler = Promise.withResolvers<void>();
  const server = new ScriptedQueue().work((job) => job.seq === 0 && handler.promise, { concurrency: 2 });
  await server.deliver("0.1");
  server.settleReply = "reset";
  await server.deliver("1.1");
  await server.stop();
  await server.clock.advance(65_000);
  handler.resolve();
  await server.clock.advance(15_000);
  expect(server.end).toContain("they may run again");
});

test.each([
  ["an ack", () => {}],
  ["a retry", () => Promise.reject(new Error("declined"))],
  ["a snooze", () => Promise.reject(new SnoozeError(1000))],
])("the error for %s that is given up says that jobs may run again", async (_name, handler) => {
  const server = new ScriptedQueue().work(handler);
  server.settleReply = "reset";
  await server.deliver("0.1");
  await server.stop();
  await server.clock.advance(59_000);
  expect(server.end).toBeNull();
  await server.clock.advance(6000);
  expect(server.end).toStartWith("StreamError: the worker has stopped without reporting how some jobs ended, so they may run again: POST ");
});
