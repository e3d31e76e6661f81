/**
 * Sends messages one at a time. It repeats one that has an id until that is acknowledged, so the queue must drop the duplicates. Now and
 * then it looks up one of its latest ids.
 */
import type { SentMessage } from "../../checkers/queue-checker.ts";
import type { QueueRequests } from "../../clients/queue-requests.ts";
import { ClientActor, type Stage } from "../../clients/stage.ts";
import type { QueueOptions } from "../../scenario/queue-options.ts";

export const KEYS_PER_SENDER = 3;
const UNIQUE_NAMES = ["sync", "report"];
const PRIORITIES = [-100, -1, 0, 0, 0, 0, 5, 5, 100];
const REPEAT_CHANCE = 0.1;
const LOOKUP_CHANCE = 0.2;
const LOOKED_UP_MAX = 10;

export class Sender extends ClientActor {
  #current: SentMessage | null = null;
  /** Its latest messages that are stored with an id. */
  #stored: SentMessage[] = [];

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
    const delayMs = prng.chance(this.options.delayChance) ? Math.round(prng.magnitude(100, 30_000)) : null;
    if (prng.chance(0.15)) return requests.send(this.#plan(null), delayMs, false, prng.pick(UNIQUE_NAMES));
    if (prng.chance(0.2)) return requests.send(this.#plan(null), delayMs, false);
    // A cancel or a death frees the id, so a repeat after one would be a new job.
    const mayRepeat = this.#current?.isStored === true && !this.#current.requested.has("cancel") && !this.#current.mayBeDead;
    if (mayRepeat && prng.chance(REPEAT_CHANCE)) this.stage.world.trace.count("queue gets a duplicate");
    else if (this.#current?.isStored !== false) this.#current = this.#plan(`${this.name} ${prng.below(KEYS_PER_SENDER)}`);
    if (this.#current === null) return;
    await requests.send(this.#current, delayMs, true);
    if (this.#current.isStored) this.#stored = [...this.#stored, this.#current].slice(-LOOKED_UP_MAX);
    if (this.#stored.length > 0 && prng.chance(LOOKUP_CHANCE)) await requests.lookUpId(prng.pick(this.#stored));
  }

  #plan(key: string | null): SentMessage {
    return this.requests.checker.plan(key, this.options.fairness === "off" ? 0 : this.prng.pick(PRIORITIES));
  }
}
