/** The recipe against overlapping runs in `docs/guides/schedules.md`. */
import { expect, test } from "bun:test";
import { eventually } from "../../support/eventually.ts";
import { CallScene } from "./call-scene.ts";

const TICK_MS = 1000;

test("in an ordered queue, one tick waits while the previous run sleeps for its child, and starts after it", async () => {
  await using scene = await CallScene.withParent();
  const backups = scene.client.queue("backups");
  await backups.create({ ordered: true, leaseMs: 600_000 });
  await backups.schedule("nightly", null, { everyMs: TICK_MS, key: "nightly", unique: "nightly" });
  const lastTickMs = async () => (await Array.fromAsync(backups.schedules()))[0].lastAtMs;
  const tick = async () => {
    const previousMs = await lastTickMs();
    await scene.cluster.clock.advance(TICK_MS);
    await eventually("a tick is sent", async () => (await lastTickMs()) !== previousMs);
  };
  const startedRefs = new Set();
  const handler = (message) => {
    startedRefs.add(message.ref);
    return message.call("copy", scene.children, null);
  };
  const stop = new AbortController();
  const working = backups.work(handler, { signal: stop.signal, concurrency: 4, sleepAfterMs: 0 });
  try {
    await tick();
    await eventually("the first run sleeps", async () => (await backups.describe()).delayed > 0);
    for (let count = 0; count < 3; count++) await tick();
    await eventually("only one tick waits for the key", async () => {
      const { ready, blocked } = await backups.describe();
      return startedRefs.size > 1 || (ready === 1 && blocked === 1);
    });
    expect(startedRefs.size).toBe(1);

    const stopChildren = new AbortController();
    await scene.children.work(() => stopChildren.abort(), { signal: stopChildren.signal, concurrency: 1 });
    await eventually("the next run starts", () => startedRefs.size === 2);
  } finally {
    stop.abort();
    await working;
  }
}, 60_000);
