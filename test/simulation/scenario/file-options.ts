/** The options of a run that exports files. They are drawn from a separate generator, so that changing them does not affect other runs. */
import type { UpkeepLimits } from "../../../src/services/export/iceberg/upkeep.ts";
import { drawFaultProfile, type FaultProfile } from "../backends/fault-profile.ts";
import { Prng } from "../world/prng.ts";
import type { SimulationOptions } from "./options.ts";

export interface FileOptions {
  /** The size at which a file ends. */
  readonly fileBytes: number;
  readonly intervalMsMax: number;
  /** Mean time between changes of the export's settings. */
  readonly changeEveryMs: number;
  /** Probability that a change turns the export off. */
  readonly offChance: number;
  /** Probability that a change selects a table instead of plain files. */
  readonly tableChance: number;
  readonly tableUpkeep: UpkeepLimits;
  readonly flushEveryMs: number;
  readonly outageEveryMs: number | null;
  readonly store: FaultProfile;
  /** Mean time between drops of a table and expiries of its rows, or null for none. */
  readonly removeEveryMs: number | null;
}

/** Adds the export of files to a run. */
export function withFiles(options: SimulationOptions, fixed: Partial<FileOptions> = {}): SimulationOptions {
  const prng = new Prng(`file options ${options.seed}`);
  const size = (low: number, high: number): number => Math.round(prng.magnitude(low, high));
  const files: FileOptions = {
    fileBytes: size(500, 10_000),
    intervalMsMax: size(1000, 20_000),
    changeEveryMs: Math.min(options.thinkMs * 2, size(300, 3000)),
    offChance: prng.pick([0, 0.1, 0.4]),
    flushEveryMs: Math.min(options.thinkMs * 8, size(300, 5000)),
    outageEveryMs: prng.chance(0.5) ? size(5000, 60_000) : null,
    // This store gets few calls, so more of them must go wrong.
    store: { ...drawFaultProfile(prng), loseResponseChance: prng.magnitude(0.02, 0.3), lateChance: prng.magnitude(0.02, 0.3) },
    tableChance: prng.pick([0, 0, 0.8, 1]),
    // A run is much shorter than a day.
    tableUpkeep: { snapshotsMax: size(2, 10), openDayMs: 0, dayQuietMs: size(100, 5000) },
    removeEveryMs: prng.chance(0.5) ? size(1000, 10_000) : null,
  };
  return { ...options, files: { ...files, ...fixed } };
}
