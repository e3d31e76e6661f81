/** Control groups with a memory limit or a CPU quota, like those of a container. They need Linux and root. */
import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";

const ROOT = "/sys/fs/cgroup";
/** The default of Docker and Kubernetes. */
const CPU_PERIOD_MICROSECONDS = 100_000;

type Controller = "memory" | "cpu";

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
  const isVersion1 = hasVersion1("memory");
  const limited = newGroupPath("memory");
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
  const wrap = (command: readonly string[]): string[] => commandIn(joined, command);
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

/** The group's processes may together use `cores` seconds of CPU time per second. Throws if no group can be made. */
export function makeCpuQuota(cores: number): Pick<ControlGroup, "wrap"> & Disposable {
  const group = newGroupPath("cpu");
  const quotaMicroseconds = Math.round(cores * CPU_PERIOD_MICROSECONDS);
  mkdirSync(group);
  try {
    if (hasVersion1("cpu")) {
      writeFileSync(join(group, "cpu.cfs_period_us"), String(CPU_PERIOD_MICROSECONDS));
      writeFileSync(join(group, "cpu.cfs_quota_us"), String(quotaMicroseconds));
    } else {
      writeFileSync(join(group, "cpu.max"), `${quotaMicroseconds} ${CPU_PERIOD_MICROSECONDS}`);
    }
  } catch (error) {
    rmdirSync(group);
    throw error;
  }
  return { wrap: (command) => commandIn(group, command), [Symbol.dispose]: () => rmdirSync(group) };
}

function commandIn(group: string, command: readonly string[]): string[] {
  return ["sh", "-c", 'echo $$ > "$0" && exec "$@"', join(group, "cgroup.procs"), ...command];
}

function hasVersion1(controller: Controller): boolean {
  return existsSync(join(ROOT, controller));
}

function newGroupPath(controller: Controller): string {
  return join(hasVersion1(controller) ? ownVersion1Group(controller) : ROOT, `pico-test-${crypto.randomUUID()}`);
}

/** In a container, this group is often mounted as the root. */
function ownVersion1Group(controller: Controller): string {
  const root = join(ROOT, controller);
  const line = new RegExp(`^\\d+:(?:\\w+,)*${controller}(?:,\\w+)*:(.*)$`, "m");
  const path = line.exec(readFileSync("/proc/self/cgroup", "utf8"))?.[1] ?? "/";
  return existsSync(join(root, path)) ? join(root, path) : root;
}
