/**
 * Requests for streams that are on their way to this node, held until that is settled: until the stream's entry has
 * changed, or a bounded time has passed. What holds then, the view says.
 */
import { type Clock, settlesWithin } from "../lib/clock.ts";
import type { Command } from "../metadata/commands/command.ts";
import type { Metadata } from "../metadata/log/metadata.ts";

/** A transfer ends with either side. */
const ENDS_LIVES: ReadonlySet<Command["type"]> = new Set(["register", "fence", "end", "remove_node"]);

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

  /** Resolves when the stream's entry is another than now, or after `timeoutMs`. */
  async changed(streamId: number, timeoutMs: number): Promise<void> {
    await settlesWithin(this.clock, this.#waitFor(streamId).changed, timeoutMs);
  }

  /** One for all requests that wait for the stream. */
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

  /** From the first transfer on; a node that sees none pays nothing. */
  #listen(): void {
    if (this.#isListening) return;
    this.#isListening = true;
    this.metadata.onApplied((commands) => {
      if (this.#waits.size === 0) return;
      for (const command of commands) {
        if ("streamId" in command) this.#wake(command.streamId);
        else if (ENDS_LIVES.has(command.type)) for (const streamId of [...this.#waits.keys()]) this.#wake(streamId);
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
