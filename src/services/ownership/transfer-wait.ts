/**
 * Holds requests for streams that are being transferred, until the stream's entry changes or a timeout passes. The caller then
 * checks the view again.
 */
import { type Clock, settlesWithin } from "../../lib/clock.ts";
import type { Command } from "../../metadata/commands/command.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import { streamIdsOf } from "../../metadata/state/changed-streams.ts";

/** Time that a transfer's target gets to learn of it before clients are sent there. Any sooner, it might send them back. */
export const TRANSFER_NOTICE_MS = 400;

/** Commands that can end a registration, and with it any transfer to or from that node. */
const MEMBERSHIP_COMMANDS: ReadonlySet<Command["type"]> = new Set(["register", "fence", "end", "remove_node"]);

interface Wait {
  readonly changed: Promise<void>;
  readonly wake: () => void;
}

export class TransferWait {
  readonly #waits = new Map<number, Wait>();
  #isListening = false;

  constructor(
    private readonly metadata: Pick<Metadata, "view" | "onApplied">,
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
    this.metadata.onApplied((commands) => {
      if (this.#waits.size === 0) return;
      for (const command of commands) {
        const changed = MEMBERSHIP_COMMANDS.has(command.type) ? [...this.#waits.keys()] : streamIdsOf(command, this.metadata.view);
        for (const streamId of changed) this.#wake(streamId);
      }
    });
  }

  #wake(streamId: number): void {
    const wait = this.#waits.get(streamId);
    if (wait === undefined) return;
    this.#waits.delete(streamId);
    wait.wake();
  }
}
