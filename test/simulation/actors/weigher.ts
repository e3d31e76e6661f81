/** Gives nodes more or fewer slots; some get none until they own nothing, as before a repair, and then take streams again. */
import type { LogChecker } from "../checkers/log-checker.ts";
import type { Operator } from "../clients/operator.ts";
import { Actor, type Stage } from "../clients/stage.ts";

const SLOTS_MAX = 4;
const LOOK_MS = 500;
/** A node that cannot let go of its streams is not waited for any longer. */
const DRAIN_MS_MAX = 60_000;

export class Weigher extends Actor {
  constructor(
    stage: Stage,
    name: string,
    thinkMs: number,
    private readonly operator: Operator,
    private readonly nodeCount: number,
    private readonly checker: LogChecker,
  ) {
    super(stage, name, thinkMs);
  }

  protected async act(): Promise<void> {
    const { prng } = this;
    const nodeId = prng.between(1, this.nodeCount);
    if (prng.chance(0.6)) await this.#drain(nodeId);
    await this.#setSlots(nodeId, prng.between(1, SLOTS_MAX));
  }

  async #drain(nodeId: number): Promise<void> {
    const { world } = this.stage;
    const owned = this.#ownedCount(nodeId);
    if (!(await this.#setSlots(nodeId, 0))) return;
    const endMs = world.nowMs + DRAIN_MS_MAX;
    while (this.#ownedCount(nodeId) > 0 && world.nowMs < endMs && !this.stage.isOver) await this.sleep(LOOK_MS);
    if (owned > 0 && this.#ownedCount(nodeId) === 0) world.trace.count("node drained");
    await this.sleep(this.prng.magnitude(10, 10_000));
  }

  #setSlots(nodeId: number, slots: number): Promise<boolean> {
    return this.operator.order(`${slots} slots for node ${nodeId}`, (orders) => orders.setSlots(nodeId, slots));
  }

  #ownedCount(nodeId: number): number {
    let count = 0;
    for (const [{ name }, owned] of this.checker.state.ownedCounts()) if (name.nodeId === nodeId) count += owned;
    return count;
  }
}
