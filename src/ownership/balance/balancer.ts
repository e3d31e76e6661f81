/**
 * Balances streams across nodes in proportion to their slots. The lease holder proposes the transfers, and also clears stale
 * transfers that have no owner to finish them. A stale or duplicate lease holder is harmless: `apply` rejects a second transfer
 * of the same stream, and an extra move stays within the slack.
 *
 * If a node finishes a transfer without releasing the stream (because its upload fails), the balancer backs off from that node,
 * since clients wait at the target for as long as a transfer is pending.
 */

import { BackgroundLoop } from "../../lib/async/background-loop.ts";
import type { Clock } from "../../lib/clock.ts";
import type { RegistrationName } from "../../lib/identity/registration.ts";
import { TRANSFER_TIMEOUT_MS, TRANSFERS_PROPOSED_MAX } from "../../lib/limits.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import { isTransferPending } from "../../metadata/apply/ownership.ts";
import type { Command, Outcome } from "../../metadata/commands/command.ts";
import { isGcHeld } from "../../metadata/log/gc-hold.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import type { RegistrationEntry, StreamEntry } from "../../metadata/state/entries.ts";
import { DRAIN_MOVES_MAX } from "../limits.ts";
import type { OwnerLiveness } from "../owner-liveness.ts";
import { LISTENER_KINDS } from "../router.ts";
import { type BalanceBounds, type BalanceNode, type Move, planMoves } from "./count-plan.ts";

/** Time between two rounds of the balancer. */
const BALANCE_INTERVAL_MS = 1000;
/** Maximum number of concurrent transfers for balancing. */
const BALANCE_MOVES_MAX = 256;
/** Balancing pauses for this long after a node joins or leaves, so that a restart does not move streams twice. */
const BALANCE_SETTLE_MS = 10_000;
/** Backoff for a node that failed to release a stream. It doubles with each further failure. */
const BALANCE_BACKOFF_MS_MIN = 30_000;
const BALANCE_BACKOFF_MS_MAX = 10 * 60_000;
/** Streams scanned per turn of the event loop when searching for streams to move. */
const BALANCE_STREAMS_PER_TURN = 4096;

export interface BalancerOptions {
  readonly clock: Clock;
  readonly log: Logger;
  readonly metadata: Metadata;
  /** Whether this node holds the lease and is serving. */
  readonly isAllowed: () => boolean;
  readonly liveness: OwnerLiveness;
  readonly onFatal: (error: unknown) => void;
}

interface Backoff {
  readonly untilMs: number;
  readonly lengthMs: number;
}

export class Balancer {
  readonly loop: BackgroundLoop;
  readonly #options: BalancerOptions;
  /** Backoffs of the nodes that failed to release streams, by node id. Times are monotonic. */
  readonly #backoffs = new Map<number, Backoff>();
  /** Cursor of the incremental scan over all streams. Null between scans, because an idle iterator retains old map contents. */
  #scan: Iterator<StreamEntry> | null = null;
  /** The serving nodes as last seen, and the monotonic time at which that set last changed. */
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
        this.#backoffs.delete(nodeId);
      // Only a cancellation by the owner counts as a failure. Any node may finish the transfer of an unowned stream.
      else if (command.type === "finish_transfer" && this.#ownerIdOf(command.streamId) === nodeId) this.#backOff(nodeId);
    }
  }

  /** Transfers that fail together count as one failure. */
  #backOff(nodeId: number): void {
    const nowMs = this.#options.clock.monotonicMs();
    const before = this.#backoffs.get(nodeId);
    if (before !== undefined && nowMs < before.untilMs) return;
    const lengthMs = before === undefined ? BALANCE_BACKOFF_MS_MIN : Math.min(before.lengthMs * 2, BALANCE_BACKOFF_MS_MAX);
    this.#backoffs.set(nodeId, { untilMs: nowMs + lengthMs, lengthMs });
  }

  async #round(): Promise<void> {
    if (!(await this.#move())) this.#scan = null;
  }

  /** Returns whether more streams may need to move. */
  async #move(): Promise<boolean> {
    const { isAllowed, metadata, log } = this.#options;
    // Do not balance during a GC hold. A backup uses the database as of its start, so a moved stream would revert to its previous owner.
    const mayBalance = this.#checkMembersStable() && !isGcHeld(metadata);
    if (!isAllowed() || !metadata.isDatabaseClockSteady) return false;
    const { pending, stale } = this.#transfers();
    await this.#propose(stale);
    const bounds: BalanceBounds = {
      drainMax: Math.max(0, DRAIN_MOVES_MAX - pending.length),
      moveMax: mayBalance ? Math.max(0, BALANCE_MOVES_MAX - pending.length) : 0,
    };
    const moves = planMoves(this.#nodes(pending), bounds);
    if (moves.length === 0) return false;
    const starts = await this.#findStreams(moves);
    for (const move of moves) log.info("moving streams to another node", { ...move });
    await this.#propose(starts);
    return true;
  }

  /** True once the set of serving nodes has been stable for a while and no node is being recovered. */
  #checkMembersStable(): boolean {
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

  /** Returns the pending transfers, and commands to finish the stale ones that have no serving owner. */
  #transfers(): { readonly pending: readonly StreamEntry[]; readonly stale: readonly Command[] } {
    const { metadata, liveness } = this.#options;
    const { view } = metadata;
    const nowMs = metadata.databaseNowMs();
    const isServing = (owner: RegistrationEntry | undefined) => owner !== undefined && liveness.isServing(owner.name);
    const pending: StreamEntry[] = [];
    const stale: Command[] = [];
    for (const entry of view.transferringStreams()) {
      if (isTransferPending(view, entry, nowMs)) pending.push(entry);
      else if (!isServing(view.ownerOf(entry)?.owner)) stale.push({ type: "finish_transfer", streamId: entry.streamId });
    }
    return { pending, stale: stale.slice(0, TRANSFERS_PROPOSED_MAX) };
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
      const isBackingOff = clock.monotonicMs() < (this.#backoffs.get(nodeId)?.untilMs ?? 0);
      const canGive = liveness.isServing(registration.name) && !isBackingOff;
      const canTake = liveness.takesStreams(registration.name);
      const listeners = LISTENER_KINDS.filter((kind) => registration.addresses[kind] !== null);
      nodes.push({ nodeId, slots, streamCount: counts.get(nodeId) ?? 0, listeners, canGive, canTake });
    }
    return nodes;
  }

  /**
   * Picks streams for the moves, resuming the previous scan and making at most one full pass. A cluster may have a million
   * streams, only a few of which are on a draining node.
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

  /** Returns null at the end of a scan. The iterator stays valid across state changes. */
  #nextStream(): StreamEntry | null {
    this.#scan ??= this.#options.metadata.view.streams()[Symbol.iterator]();
    const step = this.#scan.next();
    if (step.done !== true) return step.value;
    this.#scan = null;
    return null;
  }

  /** Returns the owner's node id, or null if the stream is deleted or already being transferred. */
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
