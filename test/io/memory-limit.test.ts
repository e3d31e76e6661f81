import { expect, test } from "bun:test";
import type { ReadText } from "../../src/io/control-groups.ts";
import { enforcedBytesOf, readMemoryLimit } from "../../src/io/memory-limit.ts";
import { MIB } from "../../src/lib/units.ts";

const MACHINE_BYTES = 8192 * MIB;
const UNLIMITED_IN_VERSION_1 = "9223372036854771712\n";
const OTHER_MOUNT = "29 1 254:0 / / rw,relatime shared:1 - ext4 /dev/vda rw";

const version2Mount = (root = "/") => `${OTHER_MOUNT}\n36 27 0:32 ${root} /sys/fs/cgroup rw,nosuid shared:9 - cgroup2 cgroup2 rw\n`;
const version1Mounts = (root = "/") =>
  [
    `37 36 0:33 ${root} /sys/fs/cgroup/cpu,cpuacct rw - cgroup cgroup rw,cpu,cpuacct`,
    `40 36 0:36 ${root} /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory`,
    "46 36 0:42 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw",
  ].join("\n");

function hostWithSwap(groups: string, mounts: string, files: Record<string, string | number>): ReadText {
  const all: Record<string, string> = {
    "/proc/self/cgroup": groups,
    "/proc/self/mountinfo": mounts,
    "/proc/meminfo": "SwapTotal: 1000 kB\n",
  };
  for (const [path, value] of Object.entries(files)) all[`/sys/fs/cgroup/${path}`] = typeof value === "number" ? `${value * MIB}\n` : value;
  return (path) => all[path] ?? null;
}

function limitOf(groups: string, mounts: string, files: Record<string, string | number>) {
  const { bytes, source } = readMemoryLimit(hostWithSwap(groups, mounts, files), MACHINE_BYTES);
  return [bytes / MIB, source];
}

test("a container with version 2 has its limit at the root of the mount", () => {
  expect(limitOf("0::/\n", version2Mount(), { "memory.max": 512, "memory.high": "max\n" })).toEqual([512, "cgroup"]);
});

test("a service has the lowest limit of its own group and of its slices, including the one that only throttles", () => {
  const groups = "0::/system.slice/system-pico.slice/pico@11.service\n";
  const service = "system.slice/system-pico.slice/pico@11.service";
  expect(limitOf(groups, version2Mount(), { [`${service}/memory.max`]: 900, "system.slice/memory.max": 700 })).toEqual([700, "cgroup"]);
  expect(limitOf(groups, version2Mount(), { [`${service}/memory.max`]: 900, [`${service}/memory.high`]: 600 })).toEqual([600, "cgroup"]);
});

test("a container with version 1 sees the full path of its group, but has that group as the root of the mount", () => {
  const groups = "5:cpu,cpuacct:/docker/abc\n4:memory:/docker/abc\n0::/\n";
  expect(limitOf(groups, version1Mounts("/docker/abc"), { "memory/memory.limit_in_bytes": 256 })).toEqual([256, "cgroup"]);
});

test("version 1 reports the limit of an ancestor that is not mounted", () => {
  const files = {
    "memory/memory.limit_in_bytes": UNLIMITED_IN_VERSION_1,
    "memory/memory.stat": `cache 0\nhierarchical_memory_limit ${300 * MIB}\nhierarchical_memsw_limit 1\n`,
  };
  expect(limitOf("4:memory:/task/abc\n", version1Mounts("/task/abc"), files)).toEqual([300, "cgroup"]);
});

test("the root of a mount may have escaped characters", () => {
  const limit = limitOf("0::/my\\x2dslice/a b\n", version2Mount("/my\\134x2dslice/a\\040b"), { "memory.max": 400 });
  expect(limit).toEqual([400, "cgroup"]);
});

test("the limit of a group that the process is not in does not count", () => {
  expect(limitOf("0::/mine\n", version2Mount("/other"), { "memory.max": 400 })).toEqual([8192, "machine"]);
});

test("without a limit below it, the machine's memory counts", () => {
  expect(limitOf("0::/\n", version2Mount(), { "memory.max": "max\n" })).toEqual([8192, "machine"]);
  expect(limitOf("0::/\n", version2Mount(), { "memory.max": 10_000 })).toEqual([8192, "machine"]);
  expect(limitOf("4:memory:/\n", version1Mounts(), { "memory/memory.limit_in_bytes": UNLIMITED_IN_VERSION_1 })).toEqual([8192, "machine"]);
  expect(readMemoryLimit(() => null, MACHINE_BYTES)).toEqual({ bytes: MACHINE_BYTES, source: "machine" });
});

test("a container whose limit shows only in /proc/meminfo does not get the host's memory", () => {
  const read = (path: string) => (path === "/proc/meminfo" ? "MemTotal:         524288 kB\nMemFree:          400000 kB\n" : null);
  expect(readMemoryLimit(read, MACHINE_BYTES)).toEqual({ bytes: 512 * MIB, source: "machine" });
});

test.each([
  [{ "pod/node/memory.swap.max": 0 }, 512 * MIB],
  [{ "pod/node/memory.swap.max": "max\n", "pod/memory.swap.max": 0 }, 512 * MIB],
  [{ "pod/node/memory.swap.max": "max\n" }, null],
  [{ "pod/node/memory.swap.max": 100 }, null],
  [{}, null],
])("on a host with swap, version 2 with %j enforces %p", (files, expected) => {
  const read = hostWithSwap("0::/pod/node\n", version2Mount(), { "pod/node/memory.max": 512, ...files });
  expect(enforcedBytesOf(readMemoryLimit(read, MACHINE_BYTES), read)).toBe(expected);
});

test.each([
  [{ "memory/memory.memsw.limit_in_bytes": 512 }, 512 * MIB],
  [{ "memory/memory.stat": `hierarchical_memsw_limit ${512 * MIB}\n` }, 512 * MIB],
  [{ "memory/memory.memsw.limit_in_bytes": 1024 }, null],
  [{}, null],
])("on a host with swap, version 1 with %j enforces %p", (files, expected) => {
  const read = hostWithSwap("4:memory:/\n", version1Mounts(), { "memory/memory.limit_in_bytes": 512, ...files });
  expect(enforcedBytesOf(readMemoryLimit(read, MACHINE_BYTES), read)).toBe(expected);
});
