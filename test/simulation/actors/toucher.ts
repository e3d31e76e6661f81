/** Keeps an expiring stream alive with reads for a while, then polls it with head requests until it expires. */
import { ClientActor } from "../clients/stage.ts";

export class Toucher extends ClientActor {
  protected async act(): Promise<void> {
    const { prng, stage } = this;
    const plan = this.pickPlan();
    if (plan.ttlSeconds === null) return;
    const ttlMs = Number(plan.ttlSeconds) * 1000;
    for (let touches = prng.between(1, 4); touches > 0 && !stage.isOver; touches--) {
      await stage.requests.read(plan.name, prng.chance(0.5) ? "start" : "tail");
      await this.sleep(ttlMs * prng.fraction());
    }
    for (let polls = 6; polls > 0 && !stage.isOver; polls--) {
      await this.sleep(ttlMs / 4);
      const response = await stage.requests.head(plan.name);
      if (response.kind === "rejected") return;
    }
  }
}
