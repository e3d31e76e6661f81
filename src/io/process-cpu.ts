/** Measures the CPU use of this process, and finds the quota of its container or service. */
import type { CpuMeter, CpuUsage } from "../domain/saturation.ts";
import type { Clock } from "../lib/clock.ts";
import { directoriesOf, type ReadText, readText, VERSION_2_HIERARCHY, version1Hierarchy } from "./control-groups.ts";

/** The quota is read again this often, because that of a running container can be changed. */
const QUOTA_AGE_MS_MAX = 10_000;

/** Must be used on the main thread. */
export class ProcessCpu implements CpuMeter {
  #waitedMs = 0;
  #quotaCores = Number.POSITIVE_INFINITY;
  #quotaReadAtMs = Number.NEGATIVE_INFINITY;

  constructor(
    private readonly clock: Pick<Clock, "monotonicMs">,
    private readonly read: ReadText = readText,
  ) {}

  usage(): CpuUsage {
    const nowMs = this.clock.monotonicMs();
    if (nowMs - this.#quotaReadAtMs >= QUOTA_AGE_MS_MAX) {
      this.#quotaCores = readQuotaCores(this.read);
      this.#quotaReadAtMs = nowMs;
    }
    this.#waitedMs = readWaitedMs(this.read) ?? this.#waitedMs;
    return {
      mainThreadBusyMs: totalMs(process.threadCpuUsage()) + this.#waitedMs,
      processMs: totalMs(process.cpuUsage()),
      quotaCores: this.#quotaCores,
    };
  }
}

/**
 * Returns how long the main thread has been ready to run without running, which includes the time for which a quota has throttled it.
 * Returns null outside Linux, in a sandbox that lacks the figure, and while the process has no free file descriptor.
 */
function readWaitedMs(read: ReadText): number | null {
  const nanoseconds = /^\d+ (\d+) /.exec(read("/proc/self/schedstat") ?? "")?.[1];
  return nanoseconds === undefined ? null : Number(nanoseconds) / 1e6;
}

/** Returns the lowest quota of the process's control group and its ancestors. No quota is written as `max` or as -1. */
function readQuotaCores(read: ReadText): number {
  const version1 = directoriesOf(version1Hierarchy("cpu"), read).map(
    (directory) => Number(read(`${directory}/cpu.cfs_quota_us`)) / Number(read(`${directory}/cpu.cfs_period_us`)),
  );
  const version2 = directoriesOf(VERSION_2_HIERARCHY, read).map((directory) => {
    const [quota, period] = (read(`${directory}/cpu.max`) ?? "").split(" ");
    return Number(quota) / Number(period);
  });
  return Math.min(...[...version1, ...version2].filter((cores) => cores > 0));
}

function totalMs({ user, system }: NodeJS.CpuUsage): number {
  return (user + system) / 1000;
}
