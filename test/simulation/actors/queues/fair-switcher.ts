/** Turns a queue's setting `fair` on and off, while its jobs wait and run. */
import type { QueueRequests } from "../../clients/queue-requests.ts";
import { ClientActor, type Stage } from "../../clients/stage.ts";

export class FairSwitcher extends ClientActor {
  constructor(
    stage: Stage,
    thinkMs: number,
    private readonly requests: QueueRequests,
  ) {
    super(stage, `fair switcher of ${requests.names.queue}`, thinkMs);
  }

  protected async act(): Promise<void> {
    if (this.requests.isCreated) await this.requests.setFair(this.prng.chance(0.6));
  }
}
