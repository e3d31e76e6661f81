/** The options of a run with payloads. They are drawn from a separate generator, so that changing them does not affect other runs. */
import { Prng } from "../world/prng.ts";
import type { SimulationOptions } from "./options.ts";

/** Streams with this prefix belong to the payload checker, not to the model of plain streams. */
export const PAYLOAD_PREFIX = "/payloads-";

export interface PayloadOptions {
  readonly uploaders: number;
  /** Mean pause between an uploader's actions. */
  readonly thinkMs: number;
  /** Probability that an upload is never appended. */
  readonly abandonChance: number;
  /** Probability that the check of an upload takes long enough for a sweep to pass. */
  readonly stallChance: number;
  /** Mean time between forks, trims and deletes. */
  readonly changeEveryMs: number;
  /** Mean time between steps of the database's clock, of up to two hours each. */
  readonly skipEveryMs: number;
}

/**
 * Adds payloads to a run. The database's clock skips hours in it, so its other streams get no TTL or retention. A skip also cuts short
 * the wait for late writes of data objects, which leaves orphans, so the store is not expected to settle.
 */
export function withPayloads(options: SimulationOptions): SimulationOptions {
  const prng = new Prng(`payload options ${options.seed}`);
  const payloads: PayloadOptions = {
    uploaders: prng.between(2, 4),
    thinkMs: Math.round(prng.magnitude(500, 3000)),
    abandonChance: prng.magnitude(0.05, 0.3),
    stallChance: prng.magnitude(0.02, 0.3),
    changeEveryMs: Math.round(prng.magnitude(1000, 6000)),
    skipEveryMs: Math.round(prng.magnitude(10_000, 40_000)),
  };
  return { ...options, ttlChance: 0, retentionChance: 0, keepsPace: false, settling: "never", payloads };
}
