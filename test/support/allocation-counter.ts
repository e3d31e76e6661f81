/**
 * Preloaded into a server, it reports the heap's objects by type whenever the parent sends a message. With the collector off, the
 * difference between two reports is what was allocated. The first message also stops all timers, so that background loops add nothing,
 * however slow the machine is.
 */
import { heapStats } from "bun:jsc";

if (Bun.isMainThread) {
  let isCounting = false;
  const schedule = globalThis.setTimeout;
  globalThis.setTimeout = (run, delayMs, ...rest) => schedule(() => isCounting || run(...rest), delayMs);
  process.on("message", () => {
    isCounting = true;
    process.send(heapStats().objectTypeCounts);
  });
}
