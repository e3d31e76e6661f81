/** The options of a run whose nodes are short of memory. They are drawn from a separate generator, so that they do not affect other runs. */
import { KIB, MIB } from "../../../src/lib/units.ts";
import { Prng } from "../world/prng.ts";
import type { SimulationOptions } from "./options.ts";
import { hasPlainQueue } from "./queue-options.ts";

export interface MemoryOptions {
  /** It is tiny, so that the few small coordinators of a run must take turns. */
  readonly limitBytes: number;
  /** The mean time for which a node keeps its level. */
  readonly levelMs: number;
  /** Mean time between unloads that no shortage calls for, or null for never. */
  readonly unloadEveryMs: number | null;
  /** Whether the shortage and the unloads go on after the faults, so that the checks of progress cover them. */
  readonly outlastsFaults: boolean;
}

const RATE_PERIOD_MS = 5000;

export function withMemoryShortage(options: SimulationOptions): SimulationOptions {
  const prng = new Prng(`memory options ${options.seed}`);
  const memory: MemoryOptions = {
    limitBytes: prng.pick([16 * KIB, MIB]),
    levelMs: Math.round(prng.magnitude(1000, 20_000)),
    unloadEveryMs: prng.chance(0.8) ? Math.round(prng.magnitude(100, 3000)) : null,
    outlastsFaults: prng.chance(0.6),
  };
  const { queues } = options;
  if (queues === null || !hasPlainQueue(queues) || prng.chance(0.5)) return { ...options, memory };
  const settings = { ...queues.settings, rateMax: prng.between(5, 20), ratePeriodMs: RATE_PERIOD_MS };
  return { ...options, memory, queues: { ...queues, settings } };
}
