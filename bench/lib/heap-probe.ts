/** Preloaded into the measured node, which has no metric of its heap. At each SIGUSR2, it collects garbage and prints the heap's size. */
import { heapStats } from "bun:jsc";

if (Bun.isMainThread) {
  process.on("SIGUSR2", () => {
    Bun.gc(true);
    console.log(`heap bytes: ${heapStats().heapSize}`);
  });
}
