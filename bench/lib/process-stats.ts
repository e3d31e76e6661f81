/** What `/proc` says about a process. */
import { readFileSync } from "node:fs";

/** Clock ticks per second in `/proc/PID/stat`. */
const TICKS_PER_SECOND = 100;

/** Resident memory in bytes: now (`VmRSS`), or the most so far (`VmHWM`). */
export function memoryBytesOf(pid: number, field: "VmRSS" | "VmHWM"): number {
  const match = new RegExp(`^${field}:\\s+(\\d+) kB$`, "m").exec(readFileSync(`/proc/${pid}/status`, "utf8"));
  return Number(match?.[1] ?? Number.NaN) * 1024;
}

/** User and system time used so far by all of its threads. */
export function cpuSecondsOf(pid: number): number {
  const fields = statOf(pid);
  return (Number(fields[11]) + Number(fields[12])) / TICKS_PER_SECOND;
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
