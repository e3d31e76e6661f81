/**
 * Tells Bun how much memory the process has. Bun lets its heap grow by the limit of the process's own control group, so it overruns a
 * limit that is on a parent group or is known only from a flag. It reads its variable for that only when it starts, so the process
 * replaces itself, and keeps its id and its standard streams.
 */

import { readdirSync, readlinkSync } from "node:fs";
import { totalmem } from "node:os";
import { AMPLE_MEMORY_BYTES } from "../domain/memory/memory-budgets.ts";

export const RUNTIME_MEMORY_VARIABLE = "BUN_JSC_forceRAMSize";

const DESCRIPTORS = "/proc/self/fd";
/** What the runtime opens for itself, besides copies of the standard streams. */
const RUNTIME_FILES = /^(anon_inode:|\/proc\/|\/dev\/(null|urandom)$)/;

export interface RuntimeMemory {
  /** Whether memory is scarce under this limit, and the runtime counts on more. False if the operator has set the variable. */
  exceeds(limitBytes: number): boolean;
  /** Starts the program again with the limit. Returns only if that is not possible. */
  restartWith(limitBytes: number): void;
}

export function runtimeMemoryOf(self: NodeJS.Process): RuntimeMemory {
  return {
    exceeds(limitBytes) {
      if (self.env[RUNTIME_MEMORY_VARIABLE] !== undefined) return false;
      return limitBytes < Math.min(AMPLE_MEMORY_BYTES, self.constrainedMemory() || totalmem());
    },

    restartWith(limitBytes) {
      // An executable has its script and the runtime's flags built in.
      const words = Bun.isStandaloneExecutable ? self.argv.slice(2) : [...self.execArgv, ...self.argv.slice(1)];
      const environment = { ...self.env, [RUNTIME_MEMORY_VARIABLE]: String(limitBytes) };
      try {
        if (!hasInheritedFiles()) self.execve?.(self.execPath, [self.argv0, ...words], environment);
      } catch {
        // The system has no /proc, or forbids the call. `exceeds` stays true, so a node says what to set.
      }
    },
  };
}

/** Bun's `execve` would close such a file, which may be a lock, or a secret from the shell's `<(…)`. */
function hasInheritedFiles(): boolean {
  const standardStreams = ["0", "1", "2"].map(targetOf);
  const targets = readdirSync(DESCRIPTORS).map(targetOf);
  return targets.some((target) => target !== null && !standardStreams.includes(target) && !RUNTIME_FILES.test(target));
}

/** Returns null for a closed descriptor, such as the one that listed the directory. */
function targetOf(descriptor: string): string | null {
  try {
    return readlinkSync(`${DESCRIPTORS}/${descriptor}`);
  } catch {
    return null;
  }
}
