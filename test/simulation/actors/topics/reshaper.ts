/** Splits and merges the segments of elastic topics, and grows the others. Some reshapes follow each other so closely that a segment stays empty. */
import type { TopicPlan } from "../../scenario/topic-options.ts";
import { TopicActor } from "./topic-actor.ts";

const PARTITIONS_MAX = 6;
/** Growth cannot be undone, so it is rarer than a split or merge. */
const GROW_CHANCE = 0.2;

export class Reshaper extends TopicActor {
  protected async act(): Promise<void> {
    const plan = this.pickTopic();
    if ("partitions" in plan.shape && !this.prng.chance(GROW_CHANCE)) return;
    do await this.reshape(plan);
    while (this.prng.chance(0.4) && !this.stage.isOver);
  }

  async reshape({ name, shape }: TopicPlan): Promise<void> {
    const { prng, topics } = this;
    const active = this.segmentsOf(name).filter(({ finalOffset }) => finalOffset === null);
    if (active.length === 0) return;
    if ("partitions" in shape) {
      if (active.length < PARTITIONS_MAX) await topics.requests.configure(name, { partitions: active.length + prng.between(1, 2) });
      return;
    }
    // Some requests would break the topic's limits, and must be rejected.
    const isSplit =
      active.length === 1 || prng.chance(active.length <= shape.minSegments ? 0.9 : active.length >= shape.maxSegments ? 0.1 : 0.5);
    const count = isSplit ? 1 : 2;
    const at = prng.below(active.length - count + 1);
    const parents = active.sort((left, right) => left.details.lo - right.details.lo).slice(at, at + count);
    await topics.requests.reshape(name, parents, prng.chance(0.5) ? prng.between(100, 3000) : undefined);
  }
}
