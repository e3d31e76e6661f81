/**
 * The latency and fault rates of a service. They are drawn once per seed, so that a run can have one reliable service and one
 * unreliable one. Probabilities are per call, and delays are in true milliseconds.
 */
import type { Prng } from "../world/prng.ts";

export interface FaultProfile {
  /** Mean one-way latency. */
  readonly delayMs: number;
  /** Probability that a request or response takes ten times as long. */
  readonly slowChance: number;
  /** The service rejects the call, which has no effect. */
  readonly rejectChance: number;
  /** The request never arrives. */
  readonly loseRequestChance: number;
  /** The call takes effect, but its response is lost. */
  readonly loseResponseChance: number;
  /** The call takes effect after the caller has timed out. */
  readonly lateChance: number;
  /** The caller's timeout. */
  readonly timeoutMs: number;
  /** No request takes effect later than this. */
  readonly lateMsMax: number;
}

export const NO_FAULTS: FaultProfile = {
  delayMs: 1,
  slowChance: 0,
  rejectChance: 0,
  loseRequestChance: 0,
  loseResponseChance: 0,
  lateChance: 0,
  timeoutMs: 10_000,
  lateMsMax: 10_000,
};

export function drawFaultProfile(prng: Prng): FaultProfile {
  const chance = (highest: number): number => (prng.chance(0.5) ? 0 : prng.magnitude(highest / 100, highest));
  const timeoutMs = prng.magnitude(300, 10_000);
  return {
    delayMs: prng.magnitude(0.2, 40),
    slowChance: chance(0.1),
    rejectChance: chance(0.08),
    loseRequestChance: chance(0.04),
    loseResponseChance: chance(0.08),
    lateChance: chance(0.04),
    timeoutMs,
    // Stays within the longest delay that the server assumes (`LATE_WRITE_MS`).
    lateMsMax: prng.chance(0.3) ? prng.between(60_000, 240_000) : timeoutMs * prng.between(2, 10),
  };
}
