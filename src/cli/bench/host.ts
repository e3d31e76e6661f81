/** What the load generator needs to know about its own process and machine. */
import { cpus } from "node:os";

/** Running totals of CPU time, or the difference between two readings of them. */
export interface CpuTime {
  readonly processMs: number;
  /** The part spent on the thread that runs JavaScript. Most of the rest is the runtime's one HTTP thread. */
  readonly mainThreadMs: number;
  /** Summed over all cores and processes. */
  readonly machineBusyMs: number;
  readonly machineIdleMs: number;
}

export interface Host {
  readonly processId: number;
  cpuTime(): CpuTime;
}

export const systemHost: Host = {
  processId: process.pid,
  cpuTime() {
    const cores = cpus().map(({ times }) => times);
    return {
      processMs: totalMs(process.cpuUsage()),
      mainThreadMs: totalMs(process.threadCpuUsage()),
      machineBusyMs: cores.reduce((sum, { user, nice, sys, irq }) => sum + user + nice + sys + irq, 0),
      machineIdleMs: cores.reduce((sum, { idle }) => sum + idle, 0),
    };
  },
};

export function cpuTimeBetween(before: CpuTime, after: CpuTime): CpuTime {
  return {
    processMs: after.processMs - before.processMs,
    mainThreadMs: after.mainThreadMs - before.mainThreadMs,
    machineBusyMs: after.machineBusyMs - before.machineBusyMs,
    machineIdleMs: after.machineIdleMs - before.machineIdleMs,
  };
}

function totalMs({ user, system }: NodeJS.CpuUsage): number {
  return (user + system) / 1000;
}
