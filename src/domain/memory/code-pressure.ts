/**
 * Takes memory back from the runtime's compilers. On a node that uses many features, their machine code and its tables grow to about
 * 50 MiB, and a collection frees none of that. It is more than a small node has left at `full`, and would keep even an idle node there.
 *
 * So a full node discards that code. Until it is `ok` again, it compiles only the functions that run most.
 */
import type { Clock } from "../../lib/clock.ts";
import { AMPLE_MEMORY_BYTES } from "./memory-budgets.ts";
import { isCritical, type MemoryPressure } from "./memory-level.ts";

/** A node is slower until it has compiled its busiest functions again, so it waits this long before it discards them once more. */
const DISCARD_INTERVAL_MS = 30_000;
const CRITICAL_DISCARD_INTERVAL_MS = 5000;

export interface CompiledCode {
  /** Frees the code of all functions, with a full collection, as soon as none is running. They are then interpreted again. */
  discard(): void;
  /** While it is `sparing`, a function must run much more often before it is compiled. */
  setPolicy(policy: "normal" | "sparing"): void;
}

/** Does nothing with ample memory, of which the code is too small a part to be worth a pause. */
export function discardCodeUnderPressure(clock: Clock, code: CompiledCode, memory: MemoryPressure): void {
  if (memory.limitBytes >= AMPLE_MEMORY_BYTES) return;
  let discardedAtMs = Number.NEGATIVE_INFINITY;
  memory.onMeasured(() => {
    if (memory.level === "ok") code.setPolicy("normal");
    if (memory.level !== "full") return;
    code.setPolicy("sparing");
    const intervalMs = isCritical(memory) ? CRITICAL_DISCARD_INTERVAL_MS : DISCARD_INTERVAL_MS;
    if (clock.monotonicMs() - discardedAtMs < intervalMs) return;
    discardedAtMs = clock.monotonicMs();
    code.discard();
  });
}
