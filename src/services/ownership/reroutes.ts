/** Paces the attempts of a request that follows a stream to another node. */
import { exponentialDelayMs } from "../../lib/async/backoff.ts";
import type { Clock } from "../../lib/clock.ts";
import { sleep } from "../../lib/clock.ts";

/** How long a request follows segments that keep moving or being replaced. */
const REROUTE_MS_MAX = 15_000;
const REROUTE_PAUSE_MS_MIN = 2;
const REROUTE_PAUSE_MS_MAX = 200;

export class Reroutes {
  #count = 0;
  #giveUpAtMs = 0;

  constructor(
    private readonly clock: Clock,
    private readonly durationMsMax: number = REROUTE_MS_MAX,
  ) {}

  /** Resolves when the next attempt may start: the first time at once. Returns false if the request has tried for too long. */
  async next(): Promise<boolean> {
    const { clock } = this;
    if (this.#count === 0) this.#giveUpAtMs = clock.monotonicMs() + this.durationMsMax;
    else await sleep(clock, exponentialDelayMs(this.#count, REROUTE_PAUSE_MS_MIN, REROUTE_PAUSE_MS_MAX));
    this.#count += 1;
    return clock.monotonicMs() < this.#giveUpAtMs;
  }
}
