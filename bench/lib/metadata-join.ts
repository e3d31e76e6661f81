/**
 * Simulates a joining node in a separate process. It opens the metadata log in the given database, which loads and verifies
 * the snapshot and applies the commands after it, and prints the time and memory used as JSON.
 */
import { readFileSync } from "node:fs";
import type { Stall } from "./loop-stalls.ts";
import { LoopStalls } from "./loop-stalls.ts";
import { openMetadata } from "./metadata-database.ts";

export interface JoinStats {
  readonly seconds: number;
  /** CPU time of all threads. */
  readonly cpuSeconds: number;
  /** Resident memory at its peak, and after loading. */
  readonly peakMib: number;
  readonly settledMib: number;
  readonly stall: Stall;
  readonly streamCount: number;
  /** The log index and the state's hash, which must be the same on every node at that index. */
  readonly hash: string;
}

if (import.meta.main) {
  const location = process.argv[2];
  if (location === undefined) throw new Error("usage: metadata-join.ts LOCATION");
  const stalls = new LoopStalls();
  const startedMs = performance.now();
  const cpuBefore = process.cpuUsage();
  const { log, store } = await openMetadata(location);
  const seconds = (performance.now() - startedMs) / 1000;
  const cpu = process.cpuUsage(cpuBefore);
  const stall = stalls.take();
  stalls.stop();
  const peakMib = residentMib("VmHWM");
  Bun.gc(true);
  const { index, rowSum } = log.stateHash();
  const stats: JoinStats = {
    seconds,
    cpuSeconds: (cpu.user + cpu.system) / 1e6,
    peakMib,
    settledMib: residentMib("VmRSS"),
    stall,
    streamCount: log.view.streamCount,
    hash: `${index} ${rowSum.toString(16)}`,
  };
  console.log(JSON.stringify(stats));
  await log.stop();
  await store.close();
}

function residentMib(field: "VmHWM" | "VmRSS"): number {
  const match = new RegExp(`^${field}:\\s+(\\d+) kB$`, "m").exec(readFileSync("/proc/self/status", "utf8"));
  return Number(match?.[1] ?? Number.NaN) / 1024;
}
