/** A worker of a queue. It fails, rejects and releases messages, crashes while it has them, and stalls beyond their leases. */
import type { Delivery } from "../../checkers/queue-checker.ts";
import type { QueueRequests, Verdict } from "../../clients/queue-requests.ts";
import { ClientActor, type Stage } from "../../clients/stage.ts";
import type { QueueOptions } from "../../scenario/queue-options.ts";

export class QueueWorker extends ClientActor {
  /** They go out with the next receive. */
  #verdicts: Verdict[] = [];

  constructor(
    stage: Stage,
    name: string,
    private readonly options: QueueOptions,
    private readonly requests: QueueRequests,
  ) {
    super(stage, name, options.thinkMs);
  }

  protected async act(): Promise<void> {
    const { prng, requests } = this;
    if (!requests.isCreated) return;
    const deliveries = await requests.receive(prng.between(1, 5), prng.pick([0, 500, 5000]), this.#verdicts.splice(0));
    for (const delivery of deliveries) await this.#work(delivery);
    if (this.#verdicts.length > 0 && prng.chance(0.5)) await requests.settle(this.#verdicts.splice(0));
  }

  async #work(delivery: Delivery): Promise<void> {
    const { prng, options } = this;
    const { trace } = this.stage.world;
    if (prng.chance(options.crashChance)) return trace.count("queue worker crashes");
    if (prng.chance(options.stallChance)) {
      trace.count("queue worker stalls");
      await this.sleep(options.settings.leaseMs * prng.magnitude(0.5, 2));
    }
    if (prng.chance(0.1)) await this.requests.extend(delivery);
    this.#verdicts.push([
      delivery,
      prng.chance(options.failChance) ? prng.pick(["retry", "retry", "reject", "release", "snooze"] as const) : "ack",
    ]);
  }
}
