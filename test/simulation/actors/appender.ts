/** Appends without a producer: single records, batches, closes, conditional appends, shared requests and `Stream-Seq`. Never retries. */
import { ClientActor, type StreamPlan } from "../clients/stage.ts";

export class Appender extends ClientActor {
  #streamSeq = 0;

  protected async act(): Promise<void> {
    const isShared = this.drawIsShared();
    const count = isShared ? this.prng.between(1, 4) : 1;
    await Promise.all(Array.from({ length: count }, () => this.#append(isShared)));
  }

  async #append(isShared: boolean): Promise<void> {
    const plan = this.pickPlan();
    const closes = plan.isClosable && this.prng.chance(0.03);
    const isCloseOnly = closes && this.prng.chance(0.5);
    const count = isCloseOnly ? 0 : this.prng.chance(0.7) ? 1 : this.prng.between(1, 12);
    const batch = this.stage.model.plan({
      name: plan.name,
      count,
      paddingBytes: this.prng.chance(0.9) ? this.prng.below(120) : this.prng.below(9000),
      closes,
      producer: null,
      isCreate: false,
    });
    await this.stage.requests.append(batch, {
      matchTail: this.prng.chance(0.1) ? await this.#guessTail(plan) : null,
      streamSeq: this.prng.chance(0.1) ? `${this.name} ${String(this.#streamSeq++).padStart(8, "0")}` : null,
      timeoutMs: this.prng.chance(0.1) ? 500 : 30_000,
      isShared,
    });
  }

  async #guessTail(plan: StreamPlan): Promise<bigint | null> {
    const response = await this.stage.requests.head(plan.name);
    return response.kind === "value" ? BigInt(response.value.nextOffset) : null;
  }
}
