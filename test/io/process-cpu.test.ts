import { expect, test } from "bun:test";
import { ProcessCpu } from "../../src/io/process-cpu.ts";

const VERSION_2 = {
  "/proc/self/cgroup": "0::/pod/pico\n",
  "/proc/self/mountinfo": "36 27 0:32 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw\n",
};
const VERSION_1 = {
  "/proc/self/cgroup": "5:cpuset:/\n4:cpu,cpuacct:/docker/abc\n",
  "/proc/self/mountinfo": "37 36 0:33 /docker/abc /sys/fs/cgroup/cpu rw - cgroup cgroup rw,cpu,cpuacct\n",
  "/sys/fs/cgroup/cpu/cpu.cfs_period_us": "100000\n",
};

function cpuWith(files: Record<string, string>, clock = { monotonicMs: () => 0 }) {
  return new ProcessCpu(clock, (path) => files[path] ?? null);
}

test.each([
  ["no control group", {}, Number.POSITIVE_INFINITY],
  ["version 2 and no limit", { ...VERSION_2, "/sys/fs/cgroup/pod/pico/cpu.max": "max 100000\n" }, Number.POSITIVE_INFINITY],
  [
    "version 2 and a lower limit on the parent",
    { ...VERSION_2, "/sys/fs/cgroup/pod/pico/cpu.max": "200000 100000\n", "/sys/fs/cgroup/pod/cpu.max": "25000 50000\n" },
    0.5,
  ],
  ["version 1 and no limit", { ...VERSION_1, "/sys/fs/cgroup/cpu/cpu.cfs_quota_us": "-1\n" }, Number.POSITIVE_INFINITY],
  ["version 1 and a limit", { ...VERSION_1, "/sys/fs/cgroup/cpu/cpu.cfs_quota_us": "30000\n" }, 0.3],
])("the quota is found with %s", (_, files, cores) => {
  expect(cpuWith(files).usage().quotaCores).toBe(cores);
});

test("a changed quota is noticed", () => {
  const files = { ...VERSION_2, "/sys/fs/cgroup/pod/cpu.max": "50000 100000\n" };
  let nowMs = 0;
  const cpu = cpuWith(files, { monotonicMs: () => nowMs });
  expect(cpu.usage().quotaCores).toBe(0.5);
  files["/sys/fs/cgroup/pod/cpu.max"] = "200000 100000\n";
  nowMs = 10_000;
  expect(cpu.usage().quotaCores).toBe(2);
});

test("time spent waiting for a CPU counts as busy, and still does after a failed reading", () => {
  const hourMs = 3_600_000;
  const files: Record<string, string> = { "/proc/self/schedstat": "7 0 1\n" };
  const cpu = cpuWith(files);
  const before = cpu.usage().mainThreadBusyMs;
  const busyHours = () => Math.round((cpu.usage().mainThreadBusyMs - before) / hourMs);
  files["/proc/self/schedstat"] = `7 ${hourMs * 1e6} 2\n`;
  expect(busyHours()).toBe(1);
  delete files["/proc/self/schedstat"];
  expect(busyHours()).toBe(1);
});
