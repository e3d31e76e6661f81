/** Closes and deletes topics. A closed topic stays for a while, so that readers reach its end. */
import { TopicActor } from "./topic-actor.ts";

export class TopicDeleter extends TopicActor {
  protected async act(): Promise<void> {
    const { prng, topics } = this;
    const { name, isDeletable } = this.pickTopic();
    if (!isDeletable) return;
    if (prng.chance(0.5)) {
      await topics.requests.close(name);
      await this.sleep(prng.around(topics.options.thinkMs * 8));
    }
    if (!this.stage.isOver) await topics.requests.delete(name);
  }
}
