/** Appends to topics without a producer, and never retries. */
import { TopicActor } from "./topic-actor.ts";

export class TopicAppender extends TopicActor {
  protected async act(): Promise<void> {
    const { prng, topics } = this;
    const plan = this.pickTopic();
    const partitionCount = this.partitionCountOf(plan) === 1 ? 1 : null;
    const batch = topics.model.plan({
      name: plan.name,
      keys: this.drawKeys(),
      paddingBytes: prng.below(300),
      producer: null,
      partitionCount,
    });
    await topics.requests.append(batch, prng.chance(0.5));
  }
}
