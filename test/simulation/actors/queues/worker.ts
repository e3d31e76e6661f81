/** A worker of a queue. It fails, rejects and releases messages, crashes while it has them, and stalls beyond their leases. */
import type { Delivery } from "../../checkers/queue-checker.ts";
import type { QueueRequests, Verdict } from "../../clients/queue-requests.ts";
import { ClientActor, type Stage } from "../../clients/stage.ts";
import { UnusedResponses } from "../../clients/unused-responses.ts";
import type { QueueOptions } from "../../scenario/queue-options.ts";

/** What the workers of one queue and of many have in common. */
export abstract class JobRunner extends ClientActor {
  protected readonly unused: UnusedResponses;

  constructor(
    stage: Stage,
    name: string,
    private readonly options: QueueOptions,
  ) {
    super(stage, name, options.thinkMs);
    this.unused = new UnusedResponses(stage.world, this.prng, name);
  }

  /** Returns null if the worker crashes. */
  protected async runJob(delivery: Delivery, extend: () => Promise<void>): Promise<Verdict | null> {
    const { prng, options } = this;
    const { trace } = this.stage.world;
    if (prng.chance(options.crashChance)) {
      trace.count("queue worker crashes");
      return null;
    }
    if (prng.chance(options.stallChance)) {
      trace.count("queue worker stalls");
      await this.sleep(options.settings.leaseMs * prng.magnitude(0.5, 2));
    }
    if (prng.chance(0.1)) await extend();
    const action = prng.chance(options.failChance) ? prng.pick(["retry", "retry", "reject", "release", "snooze"] as const) : "ack";
    if (action !== "reject") return [delivery, action];
    // A repeat of the send may still arrive, and would be a new job after the death.
    const { sent } = delivery;
    if (sent.hasId && (!sent.isStored || sent.sendCount > 1)) return [delivery, "retry"];
    sent.mayBeDead = true;
    return [delivery, action];
  }
}

export class QueueWorker extends JobRunner {
  /** They go out with the next receive. */
  #verdicts: Verdict[] = [];

  constructor(
    stage: Stage,
    name: string,
    options: QueueOptions,
    private readonly requests: QueueRequests,
  ) {
    super(stage, name, options);
  }

  protected async act(): Promise<void> {
    const { prng, requests } = this;
    if (!requests.isCreated) return;
    const deliveries = await requests.receive(prng.between(1, 5), prng.pick([0, 500, 5000]), this.#verdicts.splice(0), this.unused);
    for (const delivery of deliveries) {
      const verdict = await this.runJob(delivery, () => requests.extend(delivery));
      if (verdict !== null) this.#verdicts.push(verdict);
    }
    if (this.#verdicts.length > 0 && prng.chance(0.5)) await requests.settle(this.#verdicts.splice(0));
  }
}
