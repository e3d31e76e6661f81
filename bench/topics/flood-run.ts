/** The file in which `flood.ts` records a run, and from which `scripts/flood-chart.ts` draws it. */
import { join } from "node:path";

export const FLOOD_RUN_FILE = join(import.meta.dir, "../../.cache/bench/flood.json");

export interface FloodSample {
  /** Seconds since the load started. */
  readonly atSeconds: number;
  /** The rate at which the producers produce records. */
  readonly offeredPerSec: number;
  /** Each node's reported records per second, by ascending node id. */
  readonly nodeRates: readonly number[];
  /** The number of active segments. */
  readonly segmentCount: number;
  /** The group's worst lag since the previous sample: the longest time from a record's write to its delivery. */
  readonly lagMs: number;
  /** The most records that were written but not yet delivered, since the previous sample. */
  readonly lagRecords: number;
}

export interface FloodPhase {
  readonly name: string;
  readonly fromSeconds: number;
}

export interface FloodRun {
  readonly splitRecordsPerSec: number;
  readonly phases: readonly FloodPhase[];
  readonly samples: readonly FloodSample[];
}
