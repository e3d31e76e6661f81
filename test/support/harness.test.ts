/** The harness must report a failure, because a wait that ends silently lets other tests pass. */
import { expect, test } from "bun:test";
import { ChildServer } from "./child-server.ts";
import { eventually } from "./eventually.ts";
import { advanceUntil, ManualClock } from "./manual-clock.ts";

test("eventually repeats the condition until it holds", async () => {
  let calls = 0;
  await eventually(async () => ++calls === 3);
  expect(calls).toBe(3);
});

test("a wait that times out says what it waited for", async () => {
  const received: string[] = [];
  const hasReceived = () => received.length > 0;
  await expect(eventually("it arrives", hasReceived, 1)).rejects.toThrow("after 1 ms waiting until it arrives");
  await expect(eventually(() => "it arrives", hasReceived, 1)).rejects.toThrow("until it arrives");
  await expect(eventually(hasReceived, 1)).rejects.toThrow("received.length");
  await expect(advanceUntil(new ManualClock(), hasReceived, { limitMs: 200 })).rejects.toThrow("received.length");
});

test("a server that exits before it is ready is reported with its status and log", async () => {
  const server = new ChildServer([process.execPath, "-e", "console.error('no disk'); process.exit(3)"]);
  await expect(server.addresses()).rejects.toThrow(/with 3: .*no disk/);
  await expect(server.untilReady(async () => false, 60_000)).rejects.toThrow(/with 3: .*no disk/);
  expect(await server.stop()).toBe(3);
});

test("a missing executable is reported by name", async () => {
  await expect(new ChildServer(["/missing/pico"]).addresses()).rejects.toThrow("/missing/pico");
});

test("a server is killed at the end of its lifetime", async () => {
  const server = new ChildServer([process.execPath, "-e", "setInterval(() => {}, 1000)"], { lifetimeMsMax: 1 });
  expect(await server.exited).toEqual({ exitCode: null, signal: "SIGKILL" });
  expect(await server.stop()).toBe(137);
});
