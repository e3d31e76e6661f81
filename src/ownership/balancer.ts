/**
 * Moves streams towards the slots' shares, by transfers that the holder of the lease proposes, and takes transfers out of
 * the state that are over and that no owner is there to finish. A holder that is late, or not the only one, changes nothing
 * for the worse: apply refuses a second transfer of a stream, and a move too many is within the slack.
 *
 * A node that finishes a transfer without letting go (its store does not take the upload) is left alone for a while:
 * clients wait at the target of a transfer for as long as it is pending.
 */

import { BackgroundLoop } from "../lib/async/background-loop.ts";
import type { Clock } from "../lib/clock.ts";
import type { RegistrationName } from "../lib/identity/registration.ts";
import { TRANSFER_TIMEOUT_MS, TRANSFERS_PROPOSED_MAX } from "../lib/limits.ts";
import type { Logger } from "../lib/telemetry/log.ts";
import { isTransferPending } from "../metadata/apply/ownership.ts";
import type { Command, Outcome } from "../metadata/commands/command.ts";
import { isRemovalHeld } from "../metadata/log/gc-hold.ts";
import type { Metadata } from "../metadata/log/metadata.ts";
import type { RegistrationEntry, StreamEntry } from "../metadata/state/entries.ts";
import { type BalanceBounds, type BalanceNode, type Move, planMoves } from "./balance-plan.ts";
import { DRAIN_MOVES_MAX } from "./limits.ts";
import type { OwnerLiveness } from "./owner-liveness.ts";
import { LISTENER_KINDS } from "./router.ts";

/** Time between two rounds of the balancer. */
const BALANCE_INTERVAL_MS = 1000;
/** Streams being moved at once for balance. */
const BALANCE_MOVES_MAX = 256;
/** After a node has come or gone nothing is balanced for this long: a restart is no reason to move streams twice. */
const BALANCE_SETTLE_MS = 10_000;
/** A node that could not let go of a stream is left alone for this long, twice as long after each further time. */
const BALANCE_REST_MS_MIN = 30_000;
const BALANCE_REST_MS_MAX = 10 * 60_000;
/** Streams looked at in one turn of the event loop for those that may move. */
const BALANCE_STREAMS_PER_TURN = 4096;

export interface BalancerOptions {
  readonly clock: Clock;
  readonly log: Logger;
  readonly metadata: Metadata;
  /** The lease is held, and this node serves. */
  readonly isAllowed: () => boolean;
  readonly liveness: OwnerLiveness;
  readonly onFatal: (error: unknown) => void;
}

interface Rest {
  readonly untilMs: number;
  readonly lengthMs: number;
}

export class Balancer {
  readonly loop: BackgroundLoop;
  readonly #options: BalancerOptions;
  /** Nodes that could not let go of streams, by id; monotonic times. */
  readonly #rests = new Map<number, Rest>();
  /**
   * Walks over all streams, a piece a turn, and goes on where it stood; null between two walks. One that is left standing keeps whatever
   * was in the map since.
   */
  #walk: Iterator<StreamEntry> | null = null;
  /** Nodes that serve as last seen, and the monotonic time since when it is these. */
  #members = "";
  #membersSinceMs = 0;

  constructor(options: BalancerOptions) {
    this.#options = options;
    const { clock, log: logger, metadata, onFatal } = options;
    this.loop = new BackgroundLoop({
      name: "balance",
      task: "balancing streams",
      intervalMs: BALANCE_INTERVAL_MS,
      clock,
      logger,
      round: () => this.#round(),
      onFatal,
    });
    metadata.onApplied((commands, outcomes, proposer) => this.#noteApplied(commands, outcomes, proposer));
  }

  #noteApplied(commands: readonly Command[], outcomes: readonly Outcome[], { nodeId }: RegistrationName): void {
    for (const [at, command] of commands.entries()) {
      if (outcomes[at]?.applied !== true) continue;
      if (command.type === "release_stream" || command.type === "hand_over_stream" || command.type === "register")
        this.#rests.delete(nodeId);
      // Its owner's word; for streams without an owner any node may finish it.
      else if (command.type === "finish_transfer" && this.#ownerIdOf(command.streamId) === nodeId) this.#letRest(nodeId);
    }
  }

  /** Many transfers that end together are one failure. */
  #letRest(nodeId: number): void {
    const nowMs = this.#options.clock.monotonicMs();
    const before = this.#rests.get(nodeId);
    if (before !== undefined && nowMs < before.untilMs) return;
    const lengthMs = before === undefined ? BALANCE_REST_MS_MIN : Math.min(before.lengthMs * 2, BALANCE_REST_MS_MAX);
    this.#rests.set(nodeId, { untilMs: nowMs + lengthMs, lengthMs });
  }

  async #round(): Promise<void> {
    if (!(await this.#move())) this.#walk = null;
  }

  /** Returns whether more may be to move. */
  async #move(): Promise<boolean> {
    const { isAllowed, metadata, log } = this.#options;
    // A backup under a hold has the database of its beginning: a stream that moves under it would be its former owner's again.
    const isTime = this.#lookAtMembers() && !isRemovalHeld(metadata);
    if (!isAllowed() || !metadata.isDatabaseClockSteady) return false;
    const { pending, over } = this.#transfers();
    await this.#propose(over);
    const bounds: BalanceBounds = {
      drainMax: Math.max(0, DRAIN_MOVES_MAX - pending.length),
      moveMax: isTime ? Math.max(0, BALANCE_MOVES_MAX - pending.length) : 0,
    };
    const moves = planMoves(this.#nodes(pending), bounds);
    if (moves.length === 0) return false;
    const starts = await this.#findStreams(moves);
    for (const move of moves) log.info("streams move to another node", { ...move });
    await this.#propose(starts);
    return true;
  }

  /** True once the nodes that serve have been the same for a while, and none is being recovered. */
  #lookAtMembers(): boolean {
    const { metadata, clock, liveness } = this.#options;
    const nowMs = clock.monotonicMs();
    let isRecovering = false;
    const serving: string[] = [];
    for (const { name, state } of metadata.view.unendedRegistrations()) {
      if (state === "live" && liveness.isServing(name)) serving.push(`${name.nodeId}@${name.nodeEpoch}`);
      if (state === "fenced") isRecovering = true;
    }
    const members = serving.sort().join(" ");
    if (members !== this.#members) {
      this.#members = members;
      this.#membersSinceMs = nowMs;
    }
    return !isRecovering && nowMs - this.#membersSinceMs >= BALANCE_SETTLE_MS;
  }

  /** What is on its way, and what is over with nobody there who would say so. */
  #transfers(): { readonly pending: readonly StreamEntry[]; readonly over: readonly Command[] } {
    const { metadata, liveness } = this.#options;
    const { view } = metadata;
    const nowMs = metadata.databaseNowMs();
    const isThere = (owner: RegistrationEntry | undefined) => owner !== undefined && liveness.isServing(owner.name);
    const pending: StreamEntry[] = [];
    const over: Command[] = [];
    for (const entry of view.transferringStreams()) {
      if (isTransferPending(view, entry, nowMs)) pending.push(entry);
      else if (!isThere(view.ownerOf(entry)?.owner)) over.push({ type: "finish_transfer", streamId: entry.streamId });
    }
    return { pending, over: over.slice(0, TRANSFERS_PROPOSED_MAX) };
  }

  #nodes(pending: readonly StreamEntry[]): BalanceNode[] {
    const { metadata, liveness, clock } = this.#options;
    const { view } = metadata;
    const counts = new Map<number, number>();
    const add = (nodeId: number, by: number) => counts.set(nodeId, (counts.get(nodeId) ?? 0) + by);
    for (const [{ name, state }, count] of view.ownedCounts()) if (state === "live") add(name.nodeId, count);
    for (const entry of pending) {
      const owner = view.ownerOf(entry);
      if (owner !== null) add(owner.owner.name.nodeId, -1);
      if (entry.transfer !== null) add(entry.transfer.toNodeId, 1);
    }
    const nodes: BalanceNode[] = [];
    for (const { nodeId, slots } of view.nodes()) {
      const registration = view.currentRegistration(nodeId);
      if (registration === null || registration.state !== "live") continue;
      const isResting = clock.monotonicMs() < (this.#rests.get(nodeId)?.untilMs ?? 0);
      const canGive = liveness.isServing(registration.name) && !isResting;
      const canTake = liveness.takesStreams(registration.name);
      const listeners = LISTENER_KINDS.filter((kind) => registration.addresses[kind] !== null);
      nodes.push({ nodeId, slots, streamCount: counts.get(nodeId) ?? 0, listeners, canGive, canTake });
    }
    return nodes;
  }

  /**
   * Streams for the moves, from where the last walk over all of them stood; at most once around. A cluster may have a
   * million of them, of which a node that is drained has a few.
   */
  async #findStreams(moves: readonly Move[]): Promise<Command[]> {
    const { metadata, clock, isAllowed } = this.#options;
    const { view } = metadata;
    const targets = new Map<number, { toNodeId: number; left: number }[]>();
    let wanted = 0;
    for (const { fromNodeId, toNodeId, count } of moves) {
      const list = targets.get(fromNodeId) ?? [];
      list.push({ toNodeId, left: count });
      targets.set(fromNodeId, list);
      wanted += count;
    }
    const found: Command[] = [];
    const deadlineMs = Math.ceil(metadata.databaseNowMs() + TRANSFER_TIMEOUT_MS);
    const steps = view.streamCount;
    for (let step = 1; step <= steps && found.length < wanted; step++) {
      if (step % BALANCE_STREAMS_PER_TURN === 0) {
        await new Promise<void>((resolve) => clock.soon(resolve));
        if (!isAllowed()) return [];
      }
      const entry = this.#nextStream();
      if (entry === null) continue;
      const target = targets.get(this.#movableFrom(entry) ?? -1)?.find(({ left }) => left > 0);
      if (target === undefined) continue;
      target.left -= 1;
      found.push({ type: "start_transfer", streamId: entry.streamId, toNodeId: target.toNodeId, deadlineMs });
    }
    return found;
  }

  /** The iterator survives changes of the state. Null where a walk is over. */
  #nextStream(): StreamEntry | null {
    this.#walk ??= this.#options.metadata.view.streams()[Symbol.iterator]();
    const step = this.#walk.next();
    if (step.done !== true) return step.value;
    this.#walk = null;
    return null;
  }

  /** The node that owns the stream, unless it is on its way already, or gone. */
  #movableFrom(entry: StreamEntry): number | null {
    if (entry.isDeleted || entry.transfer !== null) return null;
    return this.#ownerIdOf(entry.streamId);
  }

  #ownerIdOf(streamId: number): number | null {
    const { view } = this.#options.metadata;
    const entry = view.streamById(streamId);
    const ownership = entry === null ? null : view.ownerOf(entry);
    return ownership === null || ownership.recovering ? null : ownership.owner.name.nodeId;
  }

  async #propose(commands: readonly Command[]): Promise<void> {
    const { metadata, isAllowed } = this.#options;
    for (let at = 0; at < commands.length && isAllowed(); at += TRANSFERS_PROPOSED_MAX) {
      const batch = commands.slice(at, at + TRANSFERS_PROPOSED_MAX);
      await Promise.all(batch.map((command) => metadata.proposeUnderLease(command).outcome));
    }
  }
}
