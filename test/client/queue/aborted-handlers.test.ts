/** A handler that returns after its signal has aborted may have done only a part of its work. */
import { describe, expect, test } from "bun:test";
import type { QueueMessage } from "../../../src/client/index.ts";
import { LEASE_MS, ScriptedQueue, WITH_OUTPUT } from "./scripted-queue.ts";

function returnOnAbort({ signal }: QueueMessage): Promise<string> {
  return new Promise((resolve) => signal.addEventListener("abort", () => resolve("half")));
}

/** The lease runs out in the worker before any extension has succeeded, as in an outage. */
async function outlastLease(server: ScriptedQueue): Promise<void> {
  server.clock.stall(LEASE_MS);
  await server.clock.advance(LEASE_MS / 2);
}

async function cancel(server: ScriptedQueue): Promise<void> {
  server.stale.push("0.1");
  await server.clock.advance(LEASE_MS / 2);
}

describe.each([
  ["without output", {}],
  ["with output", WITH_OUTPUT],
])("a job %s", (_, members) => {
  test.each([
    ["an expired lease", outlastLease, {}],
    ["a cancel", cancel, {}],
    ["a timeout", (server: ScriptedQueue) => server.clock.advance(2000), { timeoutMs: 1000 }],
  ])("is retried if its handler returns because of %s", async (_, abort, options) => {
    const server = new ScriptedQueue().work(returnOnAbort, options);
    await server.deliver("0.1", members);
    await abort(server);
    expect(server.outcomes).toEqual(["retry 0.1"]);
    expect(server.written.join()).not.toContain("half");
  });

  test("is retried if its handler first looks at the signal after the abort", async () => {
    const step = Promise.withResolvers<void>();
    const server = new ScriptedQueue().work((message) => step.promise.then(() => message.signal.aborted));
    await server.deliver("0.1", members);
    await outlastLease(server);
    step.resolve();
    await server.clock.advance(1);
    expect(server.outcomes).toEqual(["retry 0.1"]);
  });

  test("is retried if its lease expires while the worker stops", async () => {
    const server = new ScriptedQueue().work(returnOnAbort);
    await server.deliver("0.1", members);
    await server.stop();
    await outlastLease(server);
    expect([server.outcomes, server.end]).toEqual([["retry 0.1"], "resolved"]);
  });

  test("is acknowledged after its lease if its handler has never looked at the signal", async () => {
    const step = Promise.withResolvers<void>();
    const server = new ScriptedQueue().work(() => step.promise);
    await server.deliver("0.1", members);
    await outlastLease(server);
    step.resolve();
    await server.clock.advance(1);
    expect(server.outcomes).toEqual(["ack 0.1"]);
  });

  test("is acknowledged if its handler finishes after a stop, which does not abort the signal", async () => {
    const step = Promise.withResolvers<void>();
    const server = new ScriptedQueue().work((message) => Promise.race([step.promise, returnOnAbort(message)]));
    await server.deliver("0.1", members);
    await server.stop();
    expect(server.outcomes).toEqual([]);
    step.resolve();
    await server.clock.advance(1);
    expect([server.outcomes, server.errors, server.end]).toEqual([["ack 0.1"], [], "resolved"]);
  });
});
