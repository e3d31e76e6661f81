/** Skips some minutes now and then, so that outputs grow old and expire while the faults last. */
import { Actor } from "../../clients/stage.ts";
import type { TopicScenarioDeps } from "../../scenario/topic-scenario.ts";

const SKIP_MS_MIN = 30_000;
const SKIP_MS_MAX = 700_000;

export class MinuteSkipper extends Actor {
  constructor(
    private readonly deps: TopicScenarioDeps,
    thinkMs: number,
  ) {
    super(deps.stage, "minute skipper", thinkMs);
  }

  protected async act(): Promise<void> {
    skipTime(this.deps, Math.round(this.prng.magnitude(SKIP_MS_MIN, SKIP_MS_MAX)));
  }
}

/** Advances every clock, as if all machines had slept. A step of only the database's clock would start every TTL again. */
export function skipTime({ cluster, checker }: TopicScenarioDeps, durationMs: number): void {
  cluster.database.stepClock(durationMs);
  for (const { host } of cluster.nodes) host.sleptMs += durationMs;
  checker.store.noteSkip();
}
