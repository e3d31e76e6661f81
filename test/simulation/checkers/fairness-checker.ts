/**
 * Checks the order in which a fair queue delivers:
 * - No job comes before one with a higher priority.
 * - Among the jobs of one priority, no key gets two turns between two turns of another.
 *
 * It compares only the jobs of one response, which the queue has chosen at one moment. Between responses, a job may rightly be passed over
 * because its stream is unreachable, or because another receive has reserved it.
 */
import type { ClientResponse } from "../clients/client.ts";
import type { World } from "../world/world.ts";
import type { Delivery } from "./queue-checker.ts";

export class FairnessChecker {
  /** The true time since which the queue is known to be fair, or null if it may not be. */
  #fairSinceMs: number | null;
  /** A request to turn `fair` off has failed or has had no response, so it may still take effect at any time. */
  #mayBeTurnedOff = false;

  constructor(
    private readonly world: World,
    isFair: boolean,
  ) {
    this.#fairSinceMs = isFair ? world.nowMs : null;
  }

  noteChangeRequested(): void {
    this.#fairSinceMs = null;
  }

  sawChange(isFair: boolean, outcome: ClientResponse<unknown>["kind"]): void {
    if (outcome === "value") this.world.trace.count(isFair ? "queue made fair" : "queue made plain");
    if (!isFair && (outcome === "lost" || outcome === "rejected")) this.#mayBeTurnedOff = true;
    if (outcome === "value" && isFair && !this.#mayBeTurnedOff) this.#fairSinceMs = this.world.nowMs;
  }

  sawResponse(deliveries: readonly Delivery[], requestedMs: number): void {
    if (this.#fairSinceMs === null || requestedMs < this.#fairSinceMs) return;
    const { world } = this;
    const describe = (): string => deliveries.map(({ sent }) => `${sent.label} (key ${sent.key}, priority ${sent.priority})`).join(", ");
    for (const [at, { sent }] of deliveries.entries()) {
      const before = deliveries.slice(0, at).map((delivery) => delivery.sent);
      const previous = before.at(-1);
      if (previous === undefined) continue;
      world.check(previous.priority >= sent.priority, () => `a lower priority goes first: ${describe()}`);
      if (previous.priority > sent.priority && previous.number > sent.number) world.trace.count("queue lets an urgent job overtake");

      const lastTurnAt = before.findLastIndex(({ key, priority }) => key === sent.key && priority === sent.priority);
      const keysBetween = lastTurnAt < 0 ? [] : before.slice(lastTurnAt + 1).map(({ key }) => key);
      world.check(new Set(keysBetween).size === keysBetween.length, () => `the keys do not take turns: ${describe()}`);
      if (keysBetween.length > 0) world.trace.count("queue lets keys take turns");
    }
  }
}
