/** Sends the messages of one key, and pauses now and then for longer than a handler waits. */
import { isPlainKey, type Message } from "../../checkers/conversation-checker.ts";
import { ClientActor } from "../../clients/stage.ts";
import type { ConversationStage } from "./conversation-stage.ts";

/** With a longer backlog, no job would ever have to wait for its next message. */
const UNHANDLED_MAX = 6;
const SILENCE_MS = 4000;
const DELAY_MS = 2000;

export class ConversationSender extends ClientActor {
  constructor(
    private readonly shared: ConversationStage,
    private readonly key: string,
  ) {
    super(shared.deps.stage, `sender of ${key}`, shared.options.thinkMs * 4);
  }

  protected async act(): Promise<void> {
    const { prng, shared, key } = this;
    const { checker } = shared;
    if (!shared.isCreated || checker.unhandled().filter((message) => message.key === key).length >= UNHANDLED_MAX) return;
    if (prng.chance(0.2)) await this.sleep(prng.around(SILENCE_MS));
    if (isPlainKey(key)) return shared.send(checker.plan(key, "json", prng.chance(0.4)));
    const kind: Message["kind"] = prng.chance(0.85) ? "json" : prng.pick(["text", "invalid"] as const);
    await shared.send(checker.plan(key, kind, false), prng.chance(0.2) ? Math.round(prng.around(DELAY_MS)) : null);
  }
}
