/** The options of a run with compacted streams. Small limits fill the key map, and spread a base over several objects. */
import { Prng } from "../world/prng.ts";
import type { SimulationOptions } from "./options.ts";

export function withCompaction(options: SimulationOptions): SimulationOptions {
  const prng = new Prng(`compaction options ${options.seed}`);
  const cleaning = {
    keysMax: Math.round(prng.magnitude(8, 200)),
    objectBytesTarget: prng.pick([70_000, 1_000_000]),
    dedicatedBytesMin: Math.round(prng.magnitude(200, 50_000)),
  };
  return { ...options, hasCompaction: true, cleaning };
}
