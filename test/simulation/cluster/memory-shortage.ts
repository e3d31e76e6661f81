/** Changes the memory level of one process, and unloads its coordinators at random moments. */
import { boundsOf, type MemoryLevel } from "../../../src/domain/memory/memory-level.ts";
import { type Clock, sleep } from "../../../src/lib/clock.ts";
import { LEAVE_MS_MAX, type LoadedCoordinators, type Unloadable } from "../../../src/services/coordination/loaded-coordinators.ts";
import { Unloader } from "../../../src/services/queues/coordinator/unloader.ts";
import { ManualMemory } from "../../support/manual-memory.ts";
import type { MemoryOptions } from "../scenario/memory-options.ts";
import type { Prng } from "../world/prng.ts";
import type { World } from "../world/world.ts";

const MEASUREMENT_INTERVAL_MS = 1000;

export class MemoryShortage {
  readonly pressure: ManualMemory;

  constructor(
    private readonly world: World,
    private readonly clock: Clock,
    private readonly prng: Prng,
    private readonly options: MemoryOptions,
  ) {
    this.pressure = new ManualMemory(options.limitBytes);
  }

  /** Its timers end with the process. */
  start(coordinators: LoadedCoordinators): void {
    const { unloadEveryMs } = this.options;
    this.world.spawn(this.#keepMeasuring(coordinators));
    if (unloadEveryMs !== null) this.world.spawn(this.#keepUnloading(coordinators, unloadEveryMs));
  }

  /** The checks after the faults create streams and queues, which a full node refuses. */
  get #possibleLevels(): readonly MemoryLevel[] {
    if (this.world.faultsOn) return ["ok", "short", "short", "full"];
    return this.options.outlastsFaults ? ["short"] : ["ok"];
  }

  async #keepMeasuring(coordinators: LoadedCoordinators): Promise<void> {
    const { world, clock, prng, pressure, options } = this;
    for (;;) {
      const levels = this.#possibleLevels;
      const mayChange = !levels.includes(pressure.level) || prng.chance(MEASUREMENT_INTERVAL_MS / options.levelMs);
      const level = mayChange ? prng.pick(levels) : pressure.level;
      if (level !== pressure.level) world.trace.count(`memory ${level}`);
      // This is above the target at which the node stops unloading.
      if (level === "short") pressure.measure(level, boundsOf("full", options.limitBytes).endBytes);
      else if (level === "full" || pressure.level !== "ok") pressure.measure(level);
      const { unloadCount } = coordinators;
      await sleep(clock, MEASUREMENT_INTERVAL_MS);
      if (coordinators.unloadCount > unloadCount) world.trace.count("coordinators unloaded to make room");
    }
  }

  async #keepUnloading(coordinators: LoadedCoordinators, everyMs: number): Promise<void> {
    const { world, clock, prng } = this;
    for (;;) {
      await sleep(clock, prng.around(everyMs));
      if (!world.faultsOn && !this.options.outlastsFaults) continue;
      const candidates = coordinators.all().filter(mayUnload);
      if (candidates.length > 0) await this.#unload(prng.pick(candidates));
    }
  }

  async #unload(coordinator: Unloadable): Promise<void> {
    const { world, clock, prng } = this;
    const untilMs = clock.monotonicMs() + LEAVE_MS_MAX;
    while (mayUnload(coordinator) && clock.monotonicMs() < untilMs) {
      coordinator.tryUnload();
      if (coordinator.ended.aborted) return world.trace.count(`${coordinator instanceof Unloader ? "queue" : "group"} unloaded at random`);
      await sleep(clock, prng.magnitude(1, 50));
    }
  }
}

function mayUnload(coordinator: Unloadable): boolean {
  return !coordinator.ended.aborted && coordinator.unloadOrder !== "never";
}
