/** Creates one of the further queues that the workers of many queues serve, and redrives its dead letters. */
import type { QueueRequests } from "../../clients/queue-requests.ts";
import { ClientActor, type Stage } from "../../clients/stage.ts";
import { type QueueOptions, settingsOf } from "../../scenario/queue-options.ts";

const REDRIVE_CHANCE = 0.2;

export class SideQueueKeeper extends ClientActor {
  constructor(
    stage: Stage,
    private readonly options: QueueOptions,
    private readonly requests: QueueRequests,
  ) {
    super(stage, `keeper of ${requests.names.queue}`, options.thinkMs * 4);
  }

  protected async act(): Promise<void> {
    const { requests } = this;
    const { queue, source } = requests.names;
    if (!requests.isCreated) {
      const response = await requests.ask("create", ` ${queue}`, (queues) => queues.create(queue, settingsOf(this.options, source)));
      requests.isCreated = response.kind === "value";
    } else if (this.prng.chance(REDRIVE_CHANCE)) {
      await requests.ask("redrive", ` ${queue}`, (queues) => queues.redrive(queue));
    }
  }
}
