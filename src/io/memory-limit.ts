/**
 * Finds out how much memory this process may use: the lowest limit of its control group and that group's ancestors, or else the
 * machine's memory. The runtime's own figure ignores ancestors, such as a systemd slice or a Kubernetes pod.
 */

import { totalmem } from "node:os";
import { KIB } from "../lib/units.ts";
import { directoriesOf, type Hierarchy, type ReadText, readText, VERSION_2_HIERARCHY, version1Hierarchy } from "./control-groups.ts";

export interface MemoryLimit {
  readonly bytes: number;
  /** `flag` stands for `--memory-limit`. */
  readonly source: "cgroup" | "machine" | "flag";
  /** The limit that the flag has replaced. */
  readonly found?: MemoryLimit | undefined;
}

interface CgroupVersion extends Hierarchy {
  /** The files of a group that can have a limit, each with a pattern that captures it. */
  readonly limits: Readonly<Record<string, RegExp>>;
}

/** Without a limit, version 2 has the word `max` instead, and version 1 a number beyond any machine's memory. */
const NUMBER = /^(\d+)$/m;

const VERSION_1: CgroupVersion = {
  ...version1Hierarchy("memory"),
  // The statistics include the limits of ancestors that a container cannot see.
  limits: { "memory.limit_in_bytes": NUMBER, "memory.stat": /^hierarchical_memory_limit (\d+)$/m },
};

const VERSION_1_WITH_SWAP: CgroupVersion = {
  ...VERSION_1,
  limits: { "memory.memsw.limit_in_bytes": NUMBER, "memory.stat": /^hierarchical_memsw_limit (\d+)$/m },
};

const VERSION_2: CgroupVersion = {
  ...VERSION_2_HIERARCHY,
  // Above `memory.high` the kernel does not kill a process, but slows it so much that it would miss its heartbeats.
  limits: { "memory.max": NUMBER, "memory.high": NUMBER },
};

export interface GroupLimit {
  /** The directory of the group that has the limit. */
  readonly directory: string;
  readonly bytes: number;
}

export function readMemoryLimit(read: ReadText = readText, hostBytes: number = totalmem()): MemoryLimit {
  const machineBytes = Math.min(hostBytes, reportedTotalBytes(read));
  const limits = [...limitsOf(VERSION_1, read), ...limitsOf(VERSION_2, read)];
  const cgroupBytes = Math.min(...limits.map(({ bytes }) => bytes));
  return cgroupBytes < machineBytes ? { bytes: cgroupBytes, source: "cgroup" } : { bytes: machineBytes, source: "machine" };
}

/** Returns null unless a control group of version 2 limits this process. */
export function lowestVersion2Limit(read: ReadText): GroupLimit | null {
  return limitsOf(VERSION_2, read).sort((left, right) => left.bytes - right.bytes)[0] ?? null;
}

/** Returns the memory that the process cannot exceed, whatever `--memory-limit` says. Null if the system may swap instead. */
export function enforcedBytesOf(limit: MemoryLimit, read: ReadText = readText): number | null {
  const found = limit.source === "flag" ? limit.found : limit;
  return found === undefined || maySwap(found.bytes, read) ? null : found.bytes;
}

/** A control group can forbid swapping on a host that has swap. Version 1 does so with a limit on the sum of memory and swap. */
function maySwap(limitBytes: number, read: ReadText): boolean {
  if (/^SwapTotal:\s*0 kB$/m.test(read("/proc/meminfo") ?? "")) return false;
  if (directoriesOf(VERSION_2, read).some((directory) => read(`${directory}/memory.swap.max`)?.trim() === "0")) return false;
  return limitsOf(VERSION_1_WITH_SWAP, read).every(({ bytes }) => bytes > limitBytes);
}

/** In an LXC container, as on Proxmox, this file shows the container's limit, while the system call gives the host's memory. */
function reportedTotalBytes(read: ReadText): number {
  const kibibytes = Number(/^MemTotal:\s*(\d+) kB$/m.exec(read("/proc/meminfo") ?? "")?.[1]);
  return kibibytes > 0 ? kibibytes * KIB : Number.POSITIVE_INFINITY;
}

function limitsOf(version: CgroupVersion, read: ReadText): GroupLimit[] {
  const limits: GroupLimit[] = [];
  for (const directory of directoriesOf(version, read)) {
    for (const [file, pattern] of Object.entries(version.limits)) {
      const bytes = Number(pattern.exec(read(`${directory}/${file}`) ?? "")?.[1]);
      if (bytes > 0) limits.push({ directory, bytes });
    }
  }
  return limits;
}
