/** Pauses processes in the middle of an operation, like SIGSTOP, for anything from milliseconds to longer than every timeout. */

import { FAILOVER_TIMEOUT_MS_MIN } from "../../../src/node/config/limits.ts";
import { Actor, type Stage } from "../clients/stage.ts";
import type { SimNode } from "../cluster/sim-node.ts";

/** At least as long as every timeout that nodes apply to their peers. */
const LONG_PAUSE_MS = 60_000;

export type PauseRange = readonly [min: number, max: number];

export class Pauser extends Actor {
  constructor(
    stage: Stage,
    name: string,
    thinkMs: number,
    private readonly nodes: readonly SimNode[],
    /** The shortest and longest pause, in true time. */
    private readonly pauseMs: PauseRange,
  ) {
    super(stage, name, thinkMs);
  }

  protected async act(): Promise<void> {
    const { world } = this.stage;
    const process = this.prng.pick(this.nodes).process;
    if (process === null) return;
    let pausedMs = Number.POSITIVE_INFINITY;
    const lastsMs = this.prng.magnitude(...this.pauseMs);
    if (lastsMs >= FAILOVER_TIMEOUT_MS_MIN) this.stage.rushAtMs = world.nowMs + lastsMs;
    const disarm = world.breakpoints.arm(process, Math.ceil(this.prng.magnitude(1, 200)), () => {
      process.pause();
      pausedMs = world.nowMs;
      world.trace.count("pause");
    });
    await this.sleep(lastsMs);
    disarm();
    if (process.isPaused && world.nowMs - pausedMs > LONG_PAUSE_MS) world.trace.count("pause beyond every limit");
    process.resume();
  }
}
