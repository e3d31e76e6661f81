import type { Prng } from "../world/prng.ts";

/** The latency and fault rates of a disk, drawn once per seed. Probabilities are per call, and delays are in true milliseconds. */
export interface DiskFaultProfile {
  readonly delayMs: number;
  /** Probability that a sync fails. Its pages may or may not be stored, and are never written back again. */
  readonly syncFailChance: number;
  /** Probability that a write fails partway. */
  readonly writeFailChance: number;
}

export const NO_DISK_FAULTS: DiskFaultProfile = { delayMs: 0.3, syncFailChance: 0, writeFailChance: 0 };

export function drawDiskFaultProfile(prng: Prng): DiskFaultProfile {
  return {
    delayMs: prng.magnitude(0.1, 20),
    syncFailChance: prng.chance(0.6) ? 0 : prng.magnitude(0.0005, 0.01),
    writeFailChance: prng.chance(0.8) ? 0 : prng.magnitude(0.0005, 0.01),
  };
}
