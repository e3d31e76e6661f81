/** The file in which `flood.ts` records a run, and from which `scripts/flood-chart.ts` draws it. */
import { join } from "node:path";

export const FLOOD_RUN_FILE = join(import.meta.dir, "../../.cache/bench/flood.json");

export interface FloodSample {
  /** Seconds since the load started. */
  readonly atSeconds: number;
  /** The rate at which the writers produce records. */
  readonly offeredPerSec: number;
  /** Each node's reported records per second, by ascending node id. */
  readonly nodeRates: readonly number[];
  /** The number of active segments. */
  readonly segmentCount: number;
}

export interface FloodRun {
  readonly splitRecordsPerSec: number;
  readonly samples: readonly FloodSample[];
}
