/** Appends to a topic at a fixed rate, evenly over all keys, without waiting for responses. */
import type { TopicPlan } from "../../scenario/topic-options.ts";
import { TopicActor, type TopicStage } from "./topic-actor.ts";

const INTERVAL_MS = 1000;

export class SteadyWriter extends TopicActor {
  constructor(
    topics: TopicStage,
    private readonly plan: TopicPlan,
    private readonly recordsPerSec: number,
  ) {
    super(topics, `steady writer of ${plan.name}`, 0);
  }

  protected override drawRestMs(): number {
    return INTERVAL_MS;
  }

  protected async act(): Promise<void> {
    const { prng, topics, stage } = this;
    const count = Math.round((this.recordsPerSec * INTERVAL_MS * (0.9 + prng.fraction() / 5)) / 1000);
    const keys = Array.from({ length: count }, () => `key-${prng.below(topics.options.keyCount)}`);
    const batch = topics.model.plan({ name: this.plan.name, keys, paddingBytes: 0, producer: null, partitionCount: null });
    stage.world.spawn(topics.requests.append(batch, false).then(() => {}));
  }
}
