/** Changes the slot counts of nodes. Sometimes drains a node first, as before maintenance, by setting its slots to 0. */
import type { LogChecker } from "../checkers/log-checker.ts";
import type { Operator } from "../clients/operator.ts";
import { Actor, type Stage } from "../clients/stage.ts";

const SLOTS_MAX = 4;
const POLL_MS = 500;
/** Stop waiting after this long if the node cannot release its streams. */
const DRAIN_MS_MAX = 60_000;

export class Resizer extends Actor {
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
    while (this.#ownedCount(nodeId) > 0 && world.nowMs < endMs && !this.stage.isOver) await this.sleep(POLL_MS);
    if (owned > 0 && this.#ownedCount(nodeId) === 0) world.trace.count("node drained");
    await this.sleep(this.prng.magnitude(10, 10_000));
  }

  #setSlots(nodeId: number, slots: number): Promise<boolean> {
    return this.operator.request(`${slots} slots for node ${nodeId}`, (admin) => admin.setSlots(nodeId, slots));
  }

  #ownedCount(nodeId: number): number {
    let count = 0;
    for (const [{ name }, owned] of this.checker.state.ownedCounts()) if (name.nodeId === nodeId) count += owned;
    return count;
  }
}
