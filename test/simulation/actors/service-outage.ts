/** Makes a service slow or unavailable for a while, for all hosts or for one. */

import { PREPARED_OBJECT_TTL_MS } from "../../../src/engine/objects/limits.ts";
import { PREPARED_OBJECT_GRACE_MS } from "../../../src/metadata/membership/limits.ts";
import type { SimService } from "../backends/service-link.ts";
import { Actor, type Stage } from "../clients/stage.ts";
import type { SimNode } from "../cluster/sim-node.ts";

/** Longer than an object may stay prepared without being committed. */
const LONG_MS_MIN = PREPARED_OBJECT_TTL_MS + PREPARED_OBJECT_GRACE_MS;
const LONG_MS_MAX = 2 * LONG_MS_MIN;
/** For this long at each end of a long outage, timers are not delayed. */
const LONG_EDGE_MS = 15_000;
/** Slows the actors down by this factor during a long outage. */
const LONG_SLOWDOWN = 200;

export class ServiceOutage extends Actor {
  constructor(
    stage: Stage,
    name: string,
    thinkMs: number,
    private readonly service: SimService,
    private readonly nodes: readonly SimNode[],
  ) {
    super(stage, name, thinkMs);
  }

  protected async act(): Promise<void> {
    const { service, prng } = this;
    const { trace } = this.stage.world;
    if (service.name === "database" && prng.chance(0.04)) return this.#actLong();
    const lastsMs = prng.magnitude(50, 40_000);
    if (prng.chance(0.2)) {
      trace.count(`slow ${service.name}`);
      service.slowness = prng.between(5, 100);
      await this.sleep(lastsMs);
      service.slowness = 1;
      return;
    }
    if (prng.chance(0.5)) {
      trace.count(`outage ${service.name}`);
      service.isDown = true;
      await this.sleep(lastsMs);
      service.isDown = false;
      return;
    }
    const { nodeId } = prng.pick(this.nodes);
    trace.count(`partition ${service.name}`);
    service.cutHosts.add(nodeId);
    await this.sleep(lastsMs);
    service.cutHosts.delete(nodeId);
  }

  /** An outage so long that operations begun before it resume after their deadlines. */
  async #actLong(): Promise<void> {
    const { service, prng, stage } = this;
    stage.world.trace.count(`long outage ${service.name}`);
    stage.slowdown = LONG_SLOWDOWN;
    service.isDown = true;
    await this.sleep(LONG_EDGE_MS);
    stage.world.scheduler.isDozing = true;
    await this.sleep(prng.between(LONG_MS_MIN, LONG_MS_MAX));
    stage.world.scheduler.isDozing = false;
    await this.sleep(LONG_EDGE_MS);
    service.isDown = false;
    stage.slowdown = 1;
  }
}
