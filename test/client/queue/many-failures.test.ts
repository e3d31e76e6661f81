import { expect, test } from "bun:test";
import { ScriptedQueue } from "./scripted-queue.ts";

const SLOTS = 500;

test("a worker whose jobs all fail takes no more than it can report", async () => {
  const server = new ScriptedQueue();
  const error = new Error("the service is down");
  let startedCount = 0;
  let mostLeased = 0;
  const fail = () => {
    startedCount += 1;
    mostLeased = Math.max(mostLeased, startedCount - server.outcomes.length);
    throw error;
  };
  server.work(fail, { concurrency: SLOTS });
  await server.deliver(Array.from({ length: 4 * SLOTS }, (_, job) => `${job}.1`));
  while (server.outcomes.length < 4 * SLOTS) await server.clock.advance(10);
  await server.stop();
  expect(mostLeased).toBe(SLOTS);
});
