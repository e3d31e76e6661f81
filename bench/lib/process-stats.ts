/** What `/proc` says about a process. */
import { existsSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { sum } from "./statistics.ts";

/** Clock ticks per second in `/proc/PID/stat`. */
const TICKS_PER_SECOND = 100;

/** Resident memory in bytes: now (`VmRSS`), the most so far (`VmHWM`), or the part that no file backs (`RssAnon`). */
export function memoryBytesOf(pid: number, field: "VmRSS" | "VmHWM" | "RssAnon"): number {
  const match = new RegExp(`^${field}:\\s+(\\d+) kB$`, "m").exec(readFileSync(`/proc/${pid}/status`, "utf8"));
  return Number(match?.[1] ?? Number.NaN) * 1024;
}

/** User and system time used so far by all of its threads. */
export function cpuSecondsOf(pid: number): number {
  const fields = statOf(pid);
  return (Number(fields[11]) + Number(fields[12])) / TICKS_PER_SECOND;
}

/** The CPU time of each live thread, exact to the nanosecond where `cpuSecondsOf` has steps of 10 ms. */
function threadSecondsOf(pid: number): ReadonlyMap<string, number> {
  const seconds = new Map<string, number>();
  for (const thread of existsSync(`/proc/${pid}`) ? readdirSync(`/proc/${pid}/task`) : []) {
    try {
      seconds.set(thread, Number.parseInt(readFileSync(`/proc/${pid}/task/${thread}/schedstat`, "utf8"), 10) / 1e9);
    } catch {
      // The thread has just ended.
    }
  }
  return seconds;
}

/** Returns a function that gives the CPU time since this call. A thread that ends counts as of the last call that saw it. */
export function startCpuMeter(pid: number): () => number {
  const threadSeconds = startThreadMeter(pid);
  return () => sum(threadSeconds());
}

/** Like `startCpuMeter`, with the time of each thread. */
export function startThreadMeter(pid: number): () => number[] {
  const before = threadSecondsOf(pid);
  const latest = new Map<string, number>();
  return () => {
    for (const [thread, seconds] of threadSecondsOf(pid)) latest.set(thread, seconds);
    return [...latest].map(([thread, seconds]) => seconds - (before.get(thread) ?? 0));
  };
}

/** Sets `VmHWM` to the resident memory of now. */
export function resetPeakMemoryOf(pid: number): void {
  writeFileSync(`/proc/${pid}/clear_refs`, "5");
}

/** Time since the process started. */
export function ageSecondsOf(pid: number): number {
  return Number.parseFloat(readFileSync("/proc/uptime", "utf8")) - Number(statOf(pid)[19]) / TICKS_PER_SECOND;
}

/** The fields after the process name, which may contain spaces. */
function statOf(pid: number): string[] {
  const stat = readFileSync(`/proc/${pid}/stat`, "utf8");
  return stat.slice(stat.lastIndexOf(")") + 2).split(" ");
}
