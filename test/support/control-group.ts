/** A control group with a memory limit, like that of a container. It needs Linux and root. */
import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";

const VERSION_1_ROOT = "/sys/fs/cgroup/memory";
const VERSION_2_ROOT = "/sys/fs/cgroup";

export interface ControlGroup {
  /** Returns a command that runs the given one in the group, under the same process id. */
  wrap(command: readonly string[]): string[];
  /** A file's pages count against the group that first reads or writes them. As in a container, those of the copy count against this one. */
  copyExecutable(from: string, to: string): void;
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
  const wrap = (command: readonly string[]): string[] => [
    "sh",
    "-c",
    'echo $$ > "$0" && exec "$@"',
    join(joined, "cgroup.procs"),
    ...command,
  ];
  return {
    wrap,
    copyExecutable(from, to) {
      const copy = Bun.spawnSync(wrap(["sh", "-c", 'cat "$0" > "$1" && chmod +x "$1" && sync "$1"', from, to]));
      if (!copy.success) throw new Error(`cannot copy ${from}: ${copy.stderr}`);
    },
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
