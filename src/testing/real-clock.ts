/**
 * A clock that fake timers do not affect, because the node runs in real time.
 *
 * Saving the globals at import would not do: a runner may fake them before that, and Bun fakes timers, `Date` and `performance` inside
 * the runtime. No runner fakes the timeout of `Atomics.waitAsync` or the time of a new `File`.
 */
import { File } from "node:buffer";
import { MessageChannel } from "node:worker_threads";
import type { ClientClock, ClientTimer } from "../client/index.ts";

function nowMs(): number {
  return new File([], "").lastModified;
}

function schedule(delayMs: number, run: () => void): ClientTimer {
  const cell = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));
  // Unlike a timer, the wait does not keep the process alive. A port with a listener does.
  const { port1: keepAlive } = new MessageChannel();
  keepAlive.on("message", () => {});
  let isCancelled = false;
  // With a timeout of 0, the wait would end without a turn of the event loop.
  const wait = Atomics.waitAsync(cell, 0, 0, Math.max(1, delayMs));
  void Promise.resolve(wait.value).then(() => {
    keepAlive.close();
    if (!isCancelled) run();
  });
  return {
    cancel() {
      isCancelled = true;
      Atomics.notify(cell, 0);
    },
  };
}

export const realClock: ClientClock = { nowMs, monotonicMs: nowMs, schedule };
