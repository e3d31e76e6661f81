/** Creates the queue, cancels recent messages and their takers, and redrives or reruns the jobs that have died. */
import { ClientActor } from "../../clients/stage.ts";
import { CHAT_QUEUE, type ConversationStage } from "./conversation-stage.ts";

/** A cancel of one of the latest messages often meets its take. */
const RECENT_COUNT = 8;

export class ConversationOperator extends ClientActor {
  constructor(private readonly shared: ConversationStage) {
    super(shared.deps.stage, "conversation operator", shared.options.thinkMs * 4);
  }

  protected async act(): Promise<void> {
    const { prng, shared } = this;
    if (!shared.isCreated) return shared.create();
    const ref = shared.rejected.shift();
    if (ref !== undefined) await this.#recover(ref);
    else if (prng.chance(0.3)) await this.#cancel();
  }

  async #recover(ref: string): Promise<void> {
    const { prng, shared } = this;
    if (prng.chance(0.5)) {
      await shared.ask("redrive", (queues) => queues.redrive(CHAT_QUEUE));
      return;
    }
    const request = { from: prng.pick([null, "reply 0", "reply 1"]), edit: null, isForced: true };
    const replacement = await shared.askJobs(`rerun ${ref} from ${request.from}`, (jobs) => jobs.rerun(ref, request));
    if (replacement !== null) this.stage.world.trace.count("conversation rerun");
  }

  async #cancel(): Promise<void> {
    const { checker } = this.shared;
    const recent = [...checker.messages.values()].slice(-RECENT_COUNT);
    const message = recent.length === 0 ? undefined : this.prng.pick(recent);
    const ref = message?.acknowledged?.ref;
    if (message === undefined || ref === undefined) return;
    message.mayBeCancelled = true;
    const previous = await this.shared.askJobs(`cancel ${message.label}`, (jobs) => jobs.change(ref, "cancel"));
    if (previous === null || previous === "done") return;
    checker.sawCancel(message);
    this.stage.world.trace.count("conversation message cancelled");
  }
}
