/**
 * Holds requests for streams that are being transferred, until the stream's entry changes or a timeout passes. The caller then
 * checks the view again.
 */
import { type Clock, settlesWithin } from "../../lib/clock.ts";
import { type EventSource, onOwnershipEvent } from "../../metadata/log/ownership-events.ts";

/** Time that a transfer's target gets to learn of it before clients are sent there. Any sooner, it might send them back. */
export const TRANSFER_NOTICE_MS = 400;

interface Wait {
  readonly changed: Promise<void>;
  readonly wake: () => void;
}

export class TransferWait {
  readonly #waits = new Map<number, Wait>();
  #isListening = false;

  constructor(
    private readonly metadata: EventSource,
    private readonly clock: Clock,
  ) {}

  /** Resolves when the stream's entry may have changed, or after `timeoutMs`. */
  async changed(streamId: number, timeoutMs: number): Promise<void> {
    await settlesWithin(this.clock, this.#waitFor(streamId).changed, timeoutMs);
  }

  /** All requests for the same stream share one wait. */
  #waitFor(streamId: number): Wait {
    this.#listen();
    let wait = this.#waits.get(streamId);
    if (wait === undefined) {
      const { promise: changed, resolve: wake } = Promise.withResolvers<void>();
      wait = { changed, wake };
      this.#waits.set(streamId, wait);
    }
    return wait;
  }

  /** Subscribes on first use, so a node that sees no transfers pays nothing. */
  #listen(): void {
    if (this.#isListening) return;
    this.#isListening = true;
    onOwnershipEvent(this.metadata, (event) => {
      if (event.type === "stream_changed") this.#wake(event.streamId);
      // A transfer ends with the registration of either of its nodes.
      else if (event.type === "nodes_changed") for (const streamId of this.#waits.keys()) this.#wake(streamId);
    });
  }

  #wake(streamId: number): void {
    const wait = this.#waits.get(streamId);
    if (wait === undefined) return;
    this.#waits.delete(streamId);
    wait.wake();
  }
}
