/** Measures and releases the memory of this process. */
import { readFileSync } from "node:fs";
import type { CompiledCode } from "../domain/memory/code-pressure.ts";
import type { ProcessMemory } from "../domain/memory/memory-guard.ts";
import { KIB } from "../lib/units.ts";

/** How many times as often a function must run before it is compiled, while the policy is `sparing`. */
const SPARING_THRESHOLD_FACTOR = 8;

export const systemMemory: ProcessMemory = {
  residentBytes: () => process.memoryUsage.rss(),
  anonymousBytes: () => readAnonymousBytes() ?? process.memoryUsage.rss(),
  heapBytes: () => process.memoryUsage().heapUsed,
  release: () => void Bun.gc(true),
};

export const systemCode: CompiledCode = {
  // Bun has deprecated this function, but has no other that frees compiled code.
  discard: () => Bun.shrink(),
  setPolicy: (policy) => Bun.unsafe.setJITPolicy(policy === "sparing" ? SPARING_THRESHOLD_FACTOR : 1),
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
