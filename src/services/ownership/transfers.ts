/**
 * Runs this node's side of transfers: it releases its own streams that are moving away, and immediately acquires streams
 * released to it. The view determines what is pending. A start or release in the log wakes the loops, with a slow poll as a
 * fallback.
 *
 * Invariants:
 * - A stream is released only to a node that accepts streams. Until then the current owner keeps serving it.
 * - If a transfer can no longer complete (its deadline passed or its target is gone), the owner finishes it and keeps the
 *   stream.
 */

import { type RegistrationName, sameRegistration } from "../../domain/identity/registration.ts";
import { TRANSFERS_PROPOSED_MAX } from "../../domain/limits.ts";
import { BackgroundLoop } from "../../lib/async/background-loop.ts";
import type { Clock } from "../../lib/clock.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import { isTransferPending } from "../../metadata/apply/ownership.ts";
import type { Command, Outcome } from "../../metadata/commands/command.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import type { StreamEntry } from "../../metadata/state/entries.ts";
import type { OwnerLiveness } from "./owner-liveness.ts";

/** Maximum number of streams released with one cut of the WAL. */
export const TRANSFERS_PER_CUT_MAX = 4096;
/** Interval of the fallback poll for transfers. */
const TRANSFER_POLL_MS = 1000;

export interface TransfersOptions {
  readonly clock: Clock;
  readonly log: Logger;
  readonly metadata: Metadata;
  readonly liveness: Pick<OwnerLiveness, "takesStreams">;
  /** Whether this node will take no streams for a long time, so that no request should wait here for one. */
  readonly declinesStreams: () => boolean;
  /** Releases as many of the streams as possible within a bounded time. */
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
    const common = { intervalMs: TRANSFER_POLL_MS, clock, logger, onFatal };
    this.#releasing = new BackgroundLoop({
      ...common,
      name: "transfer_release",
      task: "releasing streams to other nodes",
      round: () => this.#releaseRound(),
    });
    this.#acquiring = new BackgroundLoop({
      ...common,
      name: "transfer_acquire",
      task: "acquiring streams from other nodes",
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
    const stale: Command[] = [];
    for (const entry of metadata.view.transferringStreams()) {
      const { streamId } = entry;
      if (!this.#isOwn(entry, self)) continue;
      const isWanted = entry.transfer?.toNodeId !== self.nodeId && isTransferPending(metadata.view, entry, metadata.databaseNowMs());
      if (!isWanted) stale.push({ type: "finish_transfer", streamId });
      else if (pending.length < TRANSFERS_PER_CUT_MAX && this.#targetAcceptsStreams(entry)) pending.push(streamId);
    }
    if (stale.length > 0) await this.#propose(stale);
    if (pending.length > 0) await release(pending);
  }

  #targetAcceptsStreams({ transfer }: StreamEntry): boolean {
    const { metadata, liveness } = this.#options;
    const target = transfer === null ? null : metadata.view.currentRegistration(transfer.toNodeId);
    return target !== null && liveness.takesStreams(target.name);
  }

  /**
   * Also acquires streams whose owner ended before releasing them. If this node cannot accept streams, it cancels the
   * transfers, and the streams stay unowned until a node receives a request for them. If it declines streams, it also cancels the
   * transfers of those that still have their owners.
   */
  async #acquireRound(): Promise<void> {
    const { metadata } = this.#options;
    const self = metadata.registration;
    if (self === null) return;
    const type = this.#options.liveness.takesStreams(self) ? "acquire_stream" : "finish_transfer";
    const commands: Command[] = [];
    for (const entry of metadata.view.transferringStreams()) {
      const { streamId, transfer, isDeleted } = entry;
      if (transfer?.toNodeId !== self.nodeId || isDeleted) continue;
      if (metadata.view.ownerOf(entry) === null || this.#options.declinesStreams()) commands.push({ type, streamId });
    }
    await this.#propose(commands);
  }

  /** Proposes in bounded batches. A rejected outcome means that the transfer was settled some other way. Throws like a proposal. */
  async #propose(commands: readonly Command[]): Promise<void> {
    const { metadata } = this.#options;
    for (let at = 0; at < commands.length; at += TRANSFERS_PROPOSED_MAX) {
      const batch = commands.slice(at, at + TRANSFERS_PROPOSED_MAX);
      await Promise.all(batch.map((command) => metadata.propose(command).outcome));
    }
  }
}
