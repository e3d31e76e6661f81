/** The CPU use of a simulated node. */
import type { CpuMeter, CpuUsage } from "../../../src/domain/saturation.ts";
import type { Clock } from "../../../src/lib/clock.ts";
import type { Random } from "../../../src/lib/random.ts";

/** Most phases outlast the window of the gauge and that of a split. */
const PHASE_MS_MAX = 120_000;

function usageOf(busyMs: number): CpuUsage {
  return { mainThreadBusyMs: busyMs, processMs: busyMs, quotaCores: Number.POSITIVE_INFINITY };
}

/** A node that `recordsPerSec` appended records saturate. */
export function cpuOfAppends(appendedCount: () => number, recordsPerSec: number): CpuMeter {
  return { usage: () => usageOf((1000 * appendedCount()) / recordsPerSec) };
}

/** A node that is either saturated or nearly idle, and changes at random times. */
export class ErraticCpu implements CpuMeter {
  #busyMs = 0;
  #busyShare = 0;
  #readAtMs = 0;
  #phaseEndMs = 0;

  constructor(
    private readonly clock: Clock,
    private readonly random: Pick<Random, "fraction">,
  ) {}

  usage(): CpuUsage {
    const nowMs = this.clock.monotonicMs();
    this.#busyMs += this.#busyShare * (nowMs - this.#readAtMs);
    this.#readAtMs = nowMs;
    if (nowMs >= this.#phaseEndMs) {
      this.#busyShare = this.random.fraction() < 0.5 ? 1 : 0.1;
      this.#phaseEndMs = nowMs + this.random.fraction() * PHASE_MS_MAX;
    }
    return usageOf(this.#busyMs);
  }
}
