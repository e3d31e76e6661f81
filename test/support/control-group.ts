/** A control group with a memory limit, like that of a container. It needs Linux and root. */
import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";

const VERSION_1_ROOT = "/sys/fs/cgroup/memory";
const VERSION_2_ROOT = "/sys/fs/cgroup";

export interface ControlGroup {
  /** Returns a command that runs the given one in the group, under the same process id. */
  wrap(command: readonly string[]): string[];
  /** Its processes must have exited. */
  [Symbol.dispose](): void;
}

/** The limit is on the parent of the group that the processes join, as with a systemd slice. Throws if no group can be made. */
export function makeControlGroup(memoryBytes: number): ControlGroup {
  const isVersion1 = existsSync(VERSION_1_ROOT);
  const limited = join(isVersion1 ? ownVersion1Group() : VERSION_2_ROOT, `pico-test-${crypto.randomUUID()}`);
  const joined = join(limited, "processes");
  mkdirSync(limited);
  try {
    writeFileSync(join(limited, isVersion1 ? "memory.limit_in_bytes" : "memory.max"), String(memoryBytes));
    const swapLimit = join(limited, isVersion1 ? "memory.memsw.limit_in_bytes" : "memory.swap.max");
    if (existsSync(swapLimit)) writeFileSync(swapLimit, String(isVersion1 ? memoryBytes : 0));
    mkdirSync(joined);
  } catch (error) {
    rmdirSync(limited);
    throw error;
  }
  return {
    wrap: (command) => ["sh", "-c", 'echo $$ > "$0" && exec "$@"', join(joined, "cgroup.procs"), ...command],
    [Symbol.dispose]() {
      rmdirSync(joined);
      rmdirSync(limited);
    },
  };
}

/** In a container, this group is often mounted as the root. */
function ownVersion1Group(): string {
  const path = /^\d+:memory:(.*)$/m.exec(readFileSync("/proc/self/cgroup", "utf8"))?.[1] ?? "/";
  return existsSync(join(VERSION_1_ROOT, path)) ? join(VERSION_1_ROOT, path) : VERSION_1_ROOT;
}
