/** An `onError` that returns a promise. */
import { expect, spyOn, test } from "bun:test";
import { ScriptedQueue } from "./scripted-queue.ts";

const fail = () => Promise.reject(new Error("no luck"));

test("a rejection stops the worker, like a throw", async () => {
  const server = new ScriptedQueue().work(fail, { onError: () => Promise.reject(new Error("the database is down")) });
  await server.deliver("0.1");
  await server.clock.advance(1);
  expect([server.outcomes, server.end]).toEqual([["retry 0.1"], "Error: the database is down"]);
});

test("the worker does not wait for it, and prints a rejection that comes after its end", async () => {
  using warn = spyOn(console, "warn").mockReturnValue();
  const pending = Promise.withResolvers<void>();
  const server = new ScriptedQueue().work(fail, { onError: () => pending.promise });
  await server.deliver("0.1");
  await server.stop();
  expect([server.outcomes, server.end]).toEqual([["retry 0.1"], "resolved"]);

  pending.reject(new Error("the database is down"));
  await server.clock.advance(1);
  expect(warn.mock.calls).toEqual([["onError failed after its worker had ended: the database is down"]]);
});
