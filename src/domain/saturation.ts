/**
 * A node's saturation: the share of its CPU capacity that it has used during the window of a traffic report, from 0 to 1.
 *
 * One thread serves all requests, so the node is at its limit when that thread is never idle, however many cores there are. Under a
 * quota it is also at its limit when all threads together use the quota up. The saturation is the higher of these two shares.
 */
import { TRAFFIC_WINDOW_MS } from "./limits.ts";

/** Minimum time between two readings. It is below the time between two heartbeats, so that each carries a new value. */
const READING_INTERVAL_MS_MIN = 500;

/** The times count from an arbitrary origin, and never decrease. */
export interface CpuUsage {
  /** How long the main thread has run, has waited for a CPU, or has been throttled. */
  readonly mainThreadBusyMs: number;
  /** The CPU time of all threads. */
  readonly processMs: number;
  /** The CPU time that the process may use, in cores. Infinite without a quota. */
  readonly quotaCores: number;
}

export interface CpuMeter {
  /** Never throws. */
  usage(): CpuUsage;
}

interface Reading extends CpuUsage {
  readonly atMs: number;
}

export class SaturationGauge {
  /** Oldest first. Only the first may lie before the window. */
  #readings: Reading[] = [];
  #saturation = 0;

  constructor(private readonly cpu: CpuMeter) {}

  /**
   * Returns the saturation at the monotonic time `nowMs`, rounded to hundredths. The gauge has no timer, so this must be called
   * regularly. The time before the first call counts as idle, so that the work of starting does not ask for yet another node.
   */
  read(nowMs: number): number {
    const last = this.#readings.at(-1);
    if (last !== undefined && nowMs - last.atMs < READING_INTERVAL_MS_MIN) return this.#saturation;
    const newest: Reading = { ...this.cpu.usage(), atMs: nowMs };
    const firstKept = this.#readings.findLastIndex(({ atMs }) => atMs <= nowMs - TRAFFIC_WINDOW_MS);
    this.#readings = [...this.#readings.slice(Math.max(0, firstKept)), newest];
    this.#saturation = saturationBetween(this.#readings[0] ?? newest, newest);
    return this.#saturation;
  }
}

function saturationBetween(oldest: Reading, newest: Reading): number {
  const spanMs = Math.max(newest.atMs - oldest.atMs, TRAFFIC_WINDOW_MS);
  const ofMainThread = (newest.mainThreadBusyMs - oldest.mainThreadBusyMs) / spanMs;
  const ofQuota = (newest.processMs - oldest.processMs) / (spanMs * newest.quotaCores);
  return Math.round(Math.min(1, Math.max(ofMainThread, ofQuota)) * 100) / 100;
}
