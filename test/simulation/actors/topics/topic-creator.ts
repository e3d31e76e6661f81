/** Creates the topics that do not exist and sets their policy. Sometimes it repeats that for one that exists. */
import { TopicActor } from "./topic-actor.ts";

export class TopicCreator extends TopicActor {
  protected async act(): Promise<void> {
    const { model, options, requests } = this.topics;
    for (const plan of options.plans) {
      const status = model.history.current(plan.name)?.status ?? "removed";
      if (status !== "removed" && status !== "deleting" && !this.prng.chance(0.03)) continue;
      await requests.create(plan);
      if (plan.policy !== null) await requests.configure(plan.name, { scaling: plan.policy });
    }
  }
}
