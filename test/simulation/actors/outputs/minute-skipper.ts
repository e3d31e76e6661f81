/** Skips some minutes now and then, so that outputs grow old and expire while the faults last. */
import { Actor, type Stage } from "../../clients/stage.ts";
import type { Cluster } from "../../cluster/cluster.ts";

const SKIP_MS_MIN = 30_000;
const SKIP_MS_MAX = 700_000;

export class MinuteSkipper extends Actor {
  constructor(
    stage: Stage,
    thinkMs: number,
    private readonly cluster: Cluster,
  ) {
    super(stage, "minute skipper", thinkMs);
  }

  protected async act(): Promise<void> {
    skipTime(this.cluster, Math.round(this.prng.magnitude(SKIP_MS_MIN, SKIP_MS_MAX)));
  }
}

/** Advances every clock, as if all machines had slept. A step of only the database's clock would start every TTL again. */
export function skipTime({ database, nodes }: Cluster, durationMs: number): void {
  database.stepClock(durationMs);
  for (const { host } of nodes) host.sleptMs += durationMs;
}
