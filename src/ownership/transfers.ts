/**
 * The two ends of transfers at this node: streams of its own that are on their way elsewhere are released, and what was
 * released to it is acquired at once. What is pending, the view says; a start or a release in the log wakes the loops, and
 * a slow look is the safety net.
 *
 * Invariants:
 * - A stream is released only to a node that takes it: until it does the stream is served where it is.
 * - A transfer that cannot happen any more (its deadline has passed, or its target is gone) is finished by the owner, and the
 *   stream stays.
 */

import { BackgroundLoop } from "../lib/async/background-loop.ts";
import type { Clock } from "../lib/clock.ts";
import { type RegistrationName, sameRegistration } from "../lib/identity/registration.ts";
import { TRANSFERS_PROPOSED_MAX } from "../lib/limits.ts";
import type { Logger } from "../lib/telemetry/log.ts";
import { isTransferPending } from "../metadata/apply/ownership.ts";
import type { Command, Outcome } from "../metadata/commands/command.ts";
import type { Metadata } from "../metadata/log/metadata.ts";
import type { StreamEntry } from "../metadata/state/entries.ts";
import { TRANSFERS_PER_CUT_MAX } from "./limits.ts";
import type { OwnerLiveness } from "./owner-liveness.ts";

/** Between two looks for transfers, beside those that the log itself calls for. */
const TRANSFER_LOOK_MS = 1000;

export interface TransfersOptions {
  readonly clock: Clock;
  readonly log: Logger;
  readonly metadata: Metadata;
  readonly liveness: Pick<OwnerLiveness, "takesStreams">;
  /** Gives up streams of this node, as far as they can be within a bounded time. */
  readonly release: (streamIds: readonly number[]) => Promise<void>;
  readonly onFatal: (error: unknown) => void;
}

export class Transfers {
  readonly loops: readonly BackgroundLoop[];
  readonly #options: TransfersOptions;
  readonly #releasing: BackgroundLoop;
  readonly #acquiring: BackgroundLoop;

  constructor(options: TransfersOptions) {
    this.#options = options;
    const { clock, log: logger, metadata, onFatal } = options;
    const common = { intervalMs: TRANSFER_LOOK_MS, clock, logger, onFatal };
    this.#releasing = new BackgroundLoop({
      ...common,
      name: "transfer_release",
      task: "releasing streams to other nodes",
      round: () => this.#releaseRound(),
    });
    this.#acquiring = new BackgroundLoop({
      ...common,
      name: "transfer_acquire",
      task: "acquiring streams of other nodes",
      round: () => this.#acquireRound(),
    });
    this.loops = [this.#releasing, this.#acquiring];
    metadata.onApplied((commands, outcomes) => this.#noteApplied(commands, outcomes));
  }

  #noteApplied(commands: readonly Command[], outcomes: readonly Outcome[]): void {
    const { registration } = this.#options.metadata;
    if (registration === null) return;
    for (const [at, command] of commands.entries()) {
      if ((command.type !== "start_transfer" && command.type !== "release_stream") || outcomes[at]?.applied !== true) continue;
      const entry = this.#options.metadata.view.streamById(command.streamId);
      if (entry === null || entry.transfer === null) continue;
      if (this.#isOwn(entry, registration)) this.#releasing.wake();
      else if (entry.transfer.toNodeId === registration.nodeId) this.#acquiring.wake();
    }
  }

  #isOwn(entry: StreamEntry, self: RegistrationName): boolean {
    const ownership = this.#options.metadata.view.ownerOf(entry);
    return ownership !== null && sameRegistration(ownership.owner.name, self);
  }

  async #releaseRound(): Promise<void> {
    const { metadata, release } = this.#options;
    const self = metadata.registration;
    if (self === null) return;
    const pending: number[] = [];
    const over: Command[] = [];
    for (const entry of metadata.view.transferringStreams()) {
      const { streamId } = entry;
      if (!this.#isOwn(entry, self)) continue;
      const isWanted = entry.transfer?.toNodeId !== self.nodeId && isTransferPending(metadata.view, entry, metadata.databaseNowMs());
      if (!isWanted) over.push({ type: "finish_transfer", streamId });
      else if (pending.length < TRANSFERS_PER_CUT_MAX && this.#isTaken(entry)) pending.push(streamId);
    }
    if (over.length > 0) await this.#propose(over);
    if (pending.length > 0) await release(pending);
  }

  #isTaken({ transfer }: StreamEntry): boolean {
    const { metadata, liveness } = this.#options;
    const target = transfer === null ? null : metadata.view.currentRegistration(transfer.toNodeId);
    return target !== null && liveness.takesStreams(target.name);
  }

  /** Also those of a node that ended before it had released them. Where this one takes none they are nobody's, for whoever is asked next. */
  async #acquireRound(): Promise<void> {
    const { metadata } = this.#options;
    const self = metadata.registration;
    if (self === null) return;
    const type = this.#options.liveness.takesStreams(self) ? "acquire_stream" : "finish_transfer";
    const released: Command[] = [];
    for (const entry of metadata.view.transferringStreams()) {
      const { streamId, transfer, isDeleted } = entry;
      if (transfer?.toNodeId !== self.nodeId || isDeleted || metadata.view.ownerOf(entry) !== null) continue;
      released.push({ type, streamId });
    }
    await this.#propose(released);
  }

  /** In bounded batches. A refusal says that it was settled otherwise. Rejects as a proposal does. */
  async #propose(commands: readonly Command[]): Promise<void> {
    const { metadata } = this.#options;
    for (let at = 0; at < commands.length; at += TRANSFERS_PROPOSED_MAX) {
      const batch = commands.slice(at, at + TRANSFERS_PROPOSED_MAX);
      await Promise.all(batch.map((command) => metadata.propose(command).outcome));
    }
  }
}
