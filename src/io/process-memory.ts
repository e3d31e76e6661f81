/** Measures and releases the memory of this process. */
import { readFileSync } from "node:fs";
import type { ProcessMemory } from "../domain/memory/memory-guard.ts";
import { KIB } from "../lib/units.ts";

export const systemMemory: ProcessMemory = {
  residentBytes: () => process.memoryUsage.rss(),
  anonymousBytes: () => readAnonymousBytes() ?? process.memoryUsage.rss(),
  heapBytes: () => process.memoryUsage().heapUsed,
  release: () => void Bun.gc(true),
};

/** Returns null outside Linux, in a sandbox that lacks the figure, and while the process has no free file descriptor. */
function readAnonymousBytes(): number | null {
  if (process.platform !== "linux") return null;
  try {
    const kibibytes = /^RssAnon:\s*(\d+) kB$/m.exec(readFileSync("/proc/self/status", "utf8"))?.[1];
    return kibibytes === undefined ? null : Number(kibibytes) * KIB;
  } catch {
    return null;
  }
}
